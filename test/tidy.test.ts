/**
 * Repository rules that the compiler and the linter cannot check: allowed imports, banned words,
 * and agreement between the documents and the code. Function length, file length, `any`, `!`,
 * `enum`, import cycles and barrel files are checked by biome.json.
 */
import { describe, expect, test } from 'bun:test'
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, statSync } from 'node:fs'
import { dirname, join, normalize, relative } from 'node:path'
import { Glob } from 'bun'
import { coreFiles, coreHelpers } from './pure-cores.ts'

const root = join(import.meta.dir, '..')
const fileTexts = new Map<string, string>()

/** A folder of src may import only from itself and from those above it in ARCHITECTURE.md. */
const folderTables = textOf('ARCHITECTURE.md').split(/^## Folders$|^### Outside `src`$/m)[1] ?? ''
const folderOrder = [
  ...(folderTables.match(/(?<=^\| `)[\w-]+(?=\/`)/gm) ?? []),
  'main.ts',
  'client.ts',
]

/** The control plane that the simulation runs. It gets its clock and timers as a dependency. */
const simulatedFiles = [
  /^src\/base\/(faults|serial|time\/wait)\.ts$/,
  /^src\/cluster\/(forward|link\/peer-(method|stream)|read-consistency)\.ts$/,
  /^src\/cluster\/files\/(control|fetch|gate|kind|monitor|replicator|round)\.ts$/,
  /^src\/cluster\/files\/(methods|serve|stream|survey)\.ts$/,
  /^src\/cluster\/members\/(announcer|cluster-rpc|cluster-view|departure|leadership-transfer)\.ts$/,
  /^src\/cluster\/members\/(members|node-rows|reconfigurer|upgrade-gate)\.ts$/,
  /^src\/keys\/(reseal|rotation)\.ts$/,
  /^src\/volumes\/(moves\/(arrivals|evacuation)|reconciler|gate|home|view)\.ts$/,
  /^src\/processes\/(coordinator|formations|supervisor)\.ts$/,
]

/**
 * Entry points. The runtime runs in function processes; the addon loader is imported by a module
 * that build.ts generates; threads are loaded by their URLs.
 */
const entryFiles = [
  'src/main.ts',
  'src/client.ts',
  'src/console/main.tsx',
  'src/bundler/directory/hash-thread.ts',
  'src/exec/service/package-manager/main.ts',
  'src/runtime/fixes/fixes-preload.ts',
  'src/runtime/fixes/preload.ts',
  'src/runtime/main.ts',
  'src/runtime/builtins.ts',
  'src/runtime/on-node/main.ts',
  'src/runtime/on-node/builtins.ts',
  'src/runtime/on-node/loader.ts',
  'src/runtime/on-node/compiler/main.ts',
  'src/store/disk/lmdb-addon.ts',
  'src/store/disk/thread.ts',
  'src/history/thread.ts',
  'src/volumes/disk/thread.ts',
  'src/logs/local/thread.ts',
  'src/redis/replication/thread.ts',
  'build.ts',
]

/** What the console, which runs in a browser, may import from the rest of src. */
const consoleHelpers = [
  'src/model/logs/log-origin.ts',
  'src/model/services/group-states.ts',
  'src/model/services/names.ts',
  'src/base/format.ts',
  'src/base/shell-word.ts',
  'src/cli/output/terminal-text.ts',
  'src/model/fn-noun.ts',
  'src/model/created-tokens.ts',
  'src/model/releases/text.ts',
  'src/model/deploys/rollout-text.ts',
  'src/model/deploys/version-changes.ts',
  'src/offsite/remarks.ts',
  'src/volumes/messages/sharing-texts.ts',
  'src/volumes/messages/snapshot-list.ts',
  'src/model/services/state.ts',
  'src/wire/client.ts',
  // The console follows a change to its outcome with the code of the command line.
  'src/base/cli-error.ts',
  'src/base/shape.ts',
  'src/cli/checks/app-check.ts',
  'src/cli/checks/follower.ts',
  'src/cli/checks/outage.ts',
  'src/cli/checks/regressions.ts',
  'src/cli/checks/still-current.ts',
  'src/cli/output/start-text.ts',
  'src/cli/outcome/rollouts.ts',
  'src/cli/outcome/service-states.ts',
  'src/model/services/start-failure.ts',
  'src/model/warnings/notices.ts',
]

/** The only readers of the environment. The runtime's is part of the function contract. */
const environmentReaders = [
  /^src\/config\/config\.ts$/,
  /^src\/runtime\//,
  /^src\/exec\/service\/(preload|package-manager)/,
]
/** These may pass the whole environment to config.ts, but may not read any variable. */
const environmentForwarders = [/^src\/(main|client)\.ts$/, /^src\/cli\//]

interface Import {
  readonly from: string
  readonly isTypeOnly: boolean
}

function filesOf(...patterns: string[]): string[] {
  const found = patterns.flatMap(pattern => [...new Glob(pattern).scanSync({ cwd: root })])
  return found.filter(path => !path.includes('/fixtures/')).sort()
}

const sources = filesOf('src/**/*.{ts,tsx}').filter(path => !path.endsWith('.d.ts'))
const programs = [...sources, ...filesOf('test/**/*.ts', 'bench/**/*.ts', 'scripts/**', '*.ts')]

function textOf(path: string): string {
  return fileTexts.getOrInsertComputed(path, () => readFileSync(join(root, path), 'utf8'))
}

/** Returns the code without comments and types, so that words in comments do not match. */
function codeOf(path: string): string {
  const loader = path.endsWith('.tsx') ? 'tsx' : 'ts'
  return new Bun.Transpiler({ loader }).transformSync(textOf(path))
}

function importsOf(path: string): Import[] {
  const text = textOf(path)
  const found: Import[] = []
  const resolved = (specifier: string) =>
    specifier.startsWith('.') ? normalize(join(dirname(path), specifier)) : specifier
  const statement = /^(?:import|export)\s+(?:([^'"]*?)\s+from\s+)?'([^']+)'/gm
  for (const [, clause = '', specifier = ''] of text.matchAll(statement)) {
    const names = /^\{([\s\S]*)\}$/.exec(clause)?.[1]?.split(',') ?? []
    const isEachType = names.length > 0 && names.every(name => /^\s*(type\s|$)/.test(name))
    found.push({ from: resolved(specifier), isTypeOnly: /^type\s/.test(clause) || isEachType })
  }
  for (const [, specifier = ''] of text.matchAll(/\b(?:import|require)\(\s*'([^']+)'/g)) {
    found.push({ from: resolved(specifier), isTypeOnly: false })
  }
  return found
}

function isCore(path: string): boolean {
  return coreHelpers.includes(path) || coreFiles.some(pattern => pattern.test(path))
}

function rankOf(path: string): number {
  return folderOrder.indexOf(path.split('/')[1] ?? '')
}

describe('imports', () => {
  test('every folder of src has a position in the order', () => {
    expect(sources.filter(path => rankOf(path) < 0)).toEqual([])
  })

  test('every file named in the tables exists', () => {
    const named = [...coreHelpers, ...entryFiles]
    expect(named.filter(path => !existsSync(join(root, path)))).toEqual([])
    const patterns = [...coreFiles, ...simulatedFiles]
    expect(patterns.filter(pattern => !sources.some(path => pattern.test(path)))).toEqual([])
  })

  test('folders import values and types only from the folders before them', () => {
    const violations = sources.flatMap(path =>
      importsOf(path)
        .filter(({ from }) => from.startsWith('src/') && rankOf(from) > rankOf(path))
        .map(({ from }) => `${path} uses ${from}`),
    )
    expect(violations).toEqual([])
  })

  test('the only package that every command loads is the parser of its arguments', () => {
    const loaded = new Set(['src/main.ts'])
    const transpiler = new Bun.Transpiler({ loader: 'ts' })
    for (const file of loaded) {
      if (!file.endsWith('.ts')) continue
      for (const { kind, path } of transpiler.scanImports(textOf(file))) {
        if (kind !== 'import-statement') continue
        loaded.add(path.startsWith('.') ? join(dirname(file), path) : path)
      }
    }
    const packages = [...loaded].filter(name => !/^(src\/|node:|package\.json$)/.test(name))
    expect(packages).toEqual(['commander'])
  })

  test('the console imports only portable helpers and the types of routes', () => {
    const isOwn = (path: string) => path.startsWith('src/console/')
    const isWireType = ({ from, isTypeOnly }: Import) => isTypeOnly && from.startsWith('src/wire/')
    const usedBy = (path: string) => importsOf(path).filter(one => !isWireType(one))
    const used = sources.filter(isOwn).flatMap(path => usedBy(path).map(({ from }) => from))
    const usedByHelpers = consoleHelpers.flatMap(usedBy).filter(one => !one.isTypeOnly)
    const foreign = new Set([
      ...used.filter(from => from.startsWith('src/') && !isOwn(from)),
      ...usedByHelpers.map(({ from }) => from),
    ])
    expect([...foreign].sort()).toEqual(consoleHelpers.toSorted())
    expect(consoleHelpers.filter(path => /\b(Bun|process)\./.test(codeOf(path)))).toEqual([])
  })

  test('the folders of the console import only from those before them', () => {
    const order = ['lib', 'state', 'ui', 'views', 'main.tsx']
    const layerOf = (path: string) => order.findIndex(one => path.startsWith(`src/console/${one}`))
    const violations = filesOf('src/console/*/**/*.{ts,tsx}').flatMap(path =>
      importsOf(path)
        .filter(({ from }) => layerOf(from) > layerOf(path))
        .map(({ from }) => `${path} uses ${from}`),
    )
    expect(violations).toEqual([])
  })

  test('pure cores import only each other, errors.ts and types', () => {
    const violations = sources.filter(isCore).flatMap(path =>
      importsOf(path)
        .filter(
          ({ from, isTypeOnly }) => !isTypeOnly && from !== 'src/base/errors.ts' && !isCore(from),
        )
        .map(({ from }) => `${path} uses ${from}`),
    )
    expect(violations).toEqual([])
  })

  test('pure cores use no clock, randomness, side effects or async code', () => {
    const effects = ['console\\.', 'process\\.', 'Bun\\.', 'crypto\\.', 'fetch\\(']
    const times = ['Date\\b', 'performance\\.', 'setTimeout', 'setInterval', 'queueMicrotask']
    const words = [...effects, ...times, 'Math\\.random', 'Promise\\b', 'async ', 'await ']
    const impure = new RegExp(`\\b(${words.join('|')})`)
    const violations = sources.filter(isCore).flatMap(path => {
      const found = impure.exec(codeOf(path))
      return found === null ? [] : [`${path}: ${found[0]}`]
    })
    expect(violations).toEqual([])
  })

  test('simulated code uses no clock, timer or randomness of the system', () => {
    const clocks = [
      'Date\\.now',
      'new Date\\b(?!\\()',
      'performance\\.',
      '(system|background)Clock',
    ]
    const timers = ['set(Timeout|Interval|Immediate)', 'Bun\\.sleep', 'AbortSignal\\.timeout']
    const direct = new RegExp(`\\b(${[...clocks, ...timers, 'Math\\.random'].join('|')})`, 'g')
    const violations = sources
      .filter(path => simulatedFiles.some(pattern => pattern.test(path)))
      .flatMap(path => (codeOf(path).match(direct) ?? []).map(word => `${path}: ${word}`))
    expect(violations).toEqual([])
  })

  test('src imports no tests, benchmarks or scripts', () => {
    const violations = sources.flatMap(path =>
      importsOf(path)
        .filter(({ from }) => /^(test|bench|scripts|build\.ts)/.test(from))
        .map(({ from }) => `${path} uses ${from}`),
    )
    expect(violations).toEqual([])
  })
})

describe('clients of the admin API', () => {
  const transports = ['src/cli/client.ts', 'src/console/state/api.ts']
  const clients = sources.filter(path => /^src\/(cli|console)\//.test(path))

  test('load no schema', () => {
    const isSchema = ({ from, isTypeOnly }: Import) =>
      !isTypeOnly && /^src\/wire\/(?!client\.ts)/.test(from)
    expect(clients.filter(path => importsOf(path).some(isSchema))).toEqual([])
  })

  test('take the type of a response from its route, without a cast', () => {
    const wireTypes = filesOf('src/wire/**/*.ts').flatMap(
      path => textOf(path).match(/(?<=^export type )\w+/gm) ?? [],
    )
    const inParentheses = (depth: number): string =>
      `\\((?:[^()]${depth === 0 ? '' : `|${inParentheses(depth - 1)}`})*\\)`
    const patterns = [
      `\\b(json|request|open|items|lines|useQuery|catch)${inParentheses(4)}[\\w.\\s)]* as (?!const)`,
      `\\bas (readonly |\\w+<|\\{ \\w+: )?(${wireTypes.join('|')})\\b`,
      '\\b(useQuery|readJsonLines)<(?!Key extends)',
      '\\binterface Wire',
      // A path in place of a route gives a response without a type.
      '\\.send\\(\\s*.\\/(fnd|v2)\\/',
    ]
    const cast = new RegExp(patterns.join('|'), 'g')
    const violations = clients
      .filter(path => !transports.includes(path))
      .flatMap(path => (textOf(path).match(cast) ?? []).map(text => `${path}: ${text}`))
    expect(violations).toEqual([])
  })
})

describe('files', () => {
  test('every file is reachable from an entry point or a test', () => {
    const tests = programs.filter(path => path.endsWith('.test.ts'))
    const tools = filesOf(
      'bench/*.ts',
      'scripts/*',
      'scripts/docs/write.ts',
      'test/preload.ts',
      'test/raft/conformance/shim.ts',
      'test/system/clients/through-proxies.ts',
      'test/system/compose/comparison/compare.drill.ts',
      'test/system/compose/stacks.drill.ts',
      'test/system/injection/preload.ts',
      'test/system/network/lost-tables.ts',
      'test/system/replicas/drill.ts',
      'test/volumes/writer.ts',
    )
    const reached = new Set<string>()
    const visit = (path: string) => {
      if (reached.has(path) || !existsSync(join(root, path)) || !/\.tsx?$/.test(path)) return
      reached.add(path)
      for (const { from } of importsOf(path)) visit(from)
    }
    for (const path of entryFiles) visit(path)
    const deadSources = sources.filter(path => !reached.has(path))
    for (const path of [...tests, ...tools]) visit(path)
    const isOwnTool = (path: string) => !path.startsWith('src/') && path.endsWith('.ts')
    const deadRest = programs.filter(path => isOwnTool(path) && !reached.has(path))
    expect({ deadSources, deadRest }).toEqual({
      deadSources: [],
      deadRest: [],
    })
  })

  test('every random test awaits its property, because it could not fail otherwise', () => {
    expect(programs.filter(path => /(?<!await )\bfc\.assert\(/.test(textOf(path)))).toEqual([])
  })

  test('no line is longer than 100 columns', () => {
    // A string that begins early and fills its line cannot be broken by the formatter.
    const isString = (line: string) =>
      /^.{0,30}(?:'[^']*'|"(?:[^"\\]|\\.)*"|`[^`]*`)[,)]*$/.test(line)
    const isLong = (line: string) => [...line].length > 100 && !isString(line)
    const violations = programs.flatMap(path =>
      textOf(path)
        .split('\n')
        .flatMap((line, index) => (isLong(line) ? [`${path}:${index + 1}`] : [])),
    )
    expect(violations).toEqual([])
  })

  test('no marker of unfinished work is left', () => {
    const marker = new RegExp(`\\b(${['TO' + 'DO', 'FIX' + 'ME', 'X'.repeat(3)].join('|')})\\b`)
    expect(programs.filter(path => marker.test(textOf(path)))).toEqual([])
  })

  test('only config.ts reads the environment', () => {
    const violations = sources.filter(path => {
      if (environmentReaders.some(pattern => pattern.test(path))) return false
      // Transpiling all of src takes over a second.
      if (!/\benv\b/.test(textOf(path))) return false
      const code = codeOf(path).replaceAll('process.env.NODE_ENV', '')
      const isForwarder = environmentForwarders.some(pattern => pattern.test(path))
      return isForwarder
        ? /(process|Bun)\.env[.[]/.test(code)
        : /(process|Bun|import\.meta)\.env\b/.test(code)
    })
    expect(violations).toEqual([])
  })

  test('property tests take their seed from seed.ts', () => {
    const isSeeded = (path: string) => importsOf(path).some(({ from }) => from === 'test/seed.ts')
    const random = programs.filter(path => /\bfc\.assert\(/.test(textOf(path)))
    // The operator gets its seed from its caller, which is also a command.
    expect(random.filter(path => !isSeeded(path))).toEqual(['test/system/operator/explore.ts'])
  })

  test('a suppressed lint rule gives a reason', () => {
    const bare = /biome-ignore[^:\n]*(:\s*)?(<explanation>)?\s*(\*\/)?$/m
    const self = relative(root, import.meta.path)
    expect(programs.filter(path => path !== self && bare.test(textOf(path)))).toEqual([])
  })
})

/** Lists the files that git tracks or would add. In a source archive, lists all source files. */
function publishedFiles(): string[] {
  if (existsSync(join(root, '.git'))) {
    const listing = ['ls-files', '-z', '--cached', '--others', '--exclude-standard']
    const names = execFileSync('git', listing, { cwd: root, encoding: 'utf8' }).split('\0')
    const isFile = (name: string) => statSync(join(root, name), { throwIfNoEntry: false })?.isFile()
    return names.filter(name => name !== '' && isFile(name))
  }
  const all = [...new Glob('**/*').scanSync({ cwd: root, dot: true })]
  return all.filter(path => !/^(node_modules|dist|fnd-data|\.git|\.tmp)\//.test(path))
}

describe('published files', () => {
  const texts = publishedFiles()
    .filter(path => !/\.(png|ico|woff2?|gz|tgz|zip|node)$/.test(path))
    .map(path => ({ path, text: textOf(path) }))

  test('contain no package registry host and no path of a development machine', () => {
    const configured = execFileSync('npm', ['config', 'get', 'registry'], {
      cwd: root,
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore'],
    })
    const banned = [
      new URL(configured.trim()).host,
      ['registry', 'npmjs', 'org'].join('.'),
      ['', 'work', 'main'].join('/'),
      ['', 'work', 'shared'].join('/'),
    ]
    const violations = texts.flatMap(({ path, text }) =>
      banned.filter(word => text.includes(word)).map(word => `${path}: ${word}`),
    )
    expect(violations).toEqual([])
  })

  test('the lock file agrees with package.json and has no registry URL', () => {
    const manifest = JSON.parse(textOf('package.json')) as Record<string, unknown>
    const lock = JSON.parse(textOf('package-lock.json')) as {
      packages: Record<string, Record<string, unknown>>
    }
    for (const kind of ['dependencies', 'devDependencies']) {
      expect(lock.packages['']?.[kind]).toEqual(manifest[kind])
    }
    const violations = Object.entries(lock.packages).filter(
      ([path, entry]) => path !== '' && (entry.resolved !== undefined || !entry.integrity),
    )
    expect(violations.map(([path]) => path)).toEqual([])
  })

  test('the lock file names the packages of all platforms, or `npm ci` refuses it', () => {
    const { packages } = JSON.parse(textOf('package-lock.json')) as {
      packages: Record<string, { optionalDependencies?: Record<string, string> }>
    }
    const wanted = Object.entries(packages).flatMap(([path, { optionalDependencies = {} }]) =>
      Object.keys(optionalDependencies).map(name => ({ path, name })),
    )
    expect(wanted.length).toBeGreaterThan(0)
    const missing = wanted.filter(
      ({ path, name }) =>
        packages[`${path}/node_modules/${name}`] === undefined &&
        packages[`node_modules/${name}`] === undefined,
    )
    expect(missing).toEqual([])
  })

  test('ARCHITECTURE.md gives a reason for every dependency', () => {
    const manifest = JSON.parse(textOf('package.json')) as Record<string, Record<string, string>>
    const names = Object.keys({ ...manifest.dependencies, ...manifest.devDependencies })
    const text = textOf('ARCHITECTURE.md')
    expect(names.filter(name => !text.includes(name))).toEqual([])
  })

  test('relative links in the documents point to existing files', () => {
    const pages = texts.filter(({ path }) => path.endsWith('.md'))
    const violations = pages.flatMap(({ path, text }) =>
      [...text.matchAll(/\]\((?!\w+:|#)([^)#\s]+)/g)]
        .map(([, link = '']) => normalize(join(dirname(path), link)))
        .filter(target => !existsSync(join(root, target)))
        .map(target => `${path} links to ${target}`),
    )
    expect(violations).toEqual([])
  })
})

describe('prose', () => {
  const files = publishedFiles()
  const pages = filesOf('*.md', 'docs/**/*.md')
  const proseOf = (path: string) => textOf(path).replace(/^ *```[\s\S]*?^ *```/gm, '')
  const matchesOf = (paths: string[], pattern: RegExp, read = textOf) =>
    paths.flatMap(path => (read(path).match(pattern) ?? []).map(text => ({ path, text })))
  const isMissing = ({ text }: { text: string }) =>
    !files.some(file => `/${file}`.endsWith(`/${text}`))

  test('wraps at 100 columns, except in tables', () => {
    expect(matchesOf(pages, /^(?! *\|).{101,}/gmu, proseOf)).toEqual([])
  })

  test('documents about the source name only files that exist', () => {
    const about = pages.filter(path => /ARCHITECTURE|decisions|simulation|releasing/.test(path))
    expect(matchesOf(about, /(?<=`)[\w/.-]+\.ts(?=`)/g).filter(isMissing)).toEqual([])
  })

  const commentsOf = (path: string) => textOf(path).replace(/^(?! *(\/\/|\/?\*)).*/gm, '')

  test('comments cite no page outside the repository', () => {
    expect(matchesOf(programs, /\w[\w/-]*\.md\b/g, commentsOf).filter(isMissing)).toEqual([])
  })

  test('comments do not begin with "Of" or "Who", which leave out the subject', () => {
    expect(matchesOf(programs, /(\/\*\*[\s*]+|\/\/ )(Of|Who|Whoever) .*/g, commentsOf)).toEqual([])
  })
})
