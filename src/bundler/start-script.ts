/** Reads what `npm start` runs, where that is JavaScript. No shell is started. */
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { dirname, extname, join, resolve } from 'node:path'
import { parse } from 'shell-quote'
import { shimTarget } from './platform.ts'
import { procfileOf } from './procfile.ts'
import { manifestOf } from './trace/package-json.ts'
import { isCode } from './trace/source.ts'

export interface StartScript {
  /** Absolute. */
  readonly file: string
  readonly args: readonly string[]
  readonly env: Readonly<Record<string, string>>
  readonly preloads: readonly { readonly specifier: string; readonly isRequire: boolean }[]
  /** The flags and variable names that cannot be applied. */
  readonly ignored: readonly string[]
}

/** Programs that run the file they are given. */
export const runners = ['node', 'bun', 'tsx', 'ts-node', 'nodemon', 'ts-node-dev', 'deno']
const prefixes = ['cross-env', 'env', 'export', 'set', 'exec', 'npx']
const loadingFlag = /^(?:-r|--(?:require|import|preload|(?:experimental-)?loader|env-file[\w-]*))$/
/** Node's flags that change what code loads, may do, or gets as a result. */
const behaviourFlag = new RegExp(
  '^(?:-C$|--(?:conditions|expose|permission|openssl|tls|use-|dns|insecure|disable-proto|frozen|' +
    'preserve-symlinks|experimental-(?!loader|\\w+-types|specifier)))',
)
/** Compiler hooks, which the runtime makes unnecessary. */
const compilers =
  /^(?:ts-node|tsx|esm|tsconfig-paths|source-map-support|esbuild-register|@babel|@swc-node)(?:\/|$)/
const assignment = /^(\w+)=(.*)$/s
const unexpanded = /\$\{|`/

/** Splits the last command of the Procfile's `web` line, or else of the start script. */
export function startWordsOf(dir: string) {
  const scripts: Record<string, unknown> = Object(manifestOf(dir).scripts)
  const { web } = procfileOf(dir)
  const words = wordsOf({ ...scripts, '': web ?? scripts.start }, '')
  const settings = words.splice(0, words.findIndex(isProgram))
  const [program = '', ...rest] = words
  const isFile = (word: string, i: number) =>
    !word.startsWith('-') &&
    !loadingFlag.test(rest[i - 1] ?? '') &&
    (isCode(word) || word.includes('/') || fileAt(resolve(dir, word)) !== undefined)
  const at = runners.includes(program) ? rest.findIndex(isFile) : -1
  return {
    settings,
    program,
    flags: rest.slice(0, at + 1),
    file: rest[at],
    args: rest.slice(at + 1),
  }
}

export function startScriptOf(dir: string): StartScript | undefined {
  const words = startWordsOf(dir)
  const file = runners.includes(words.program)
    ? words.file && fileAt(resolve(dir, words.file))
    : installedProgram(dir, words.program)
  if (!file) return undefined
  const variables = words.settings.map(word => assignment.exec(word)).filter(one => one !== null)
  const all = variables.map(([, name = '', value = '']) => [name, value] as const)
  const { NODE_OPTIONS = '', ...env } = Object.fromEntries(
    all.filter(([, value]) => !unexpanded.test(value)),
  )
  const flags = [...NODE_OPTIONS.split(' '), ...words.flags].flatMap(one => one.split('='))
  const preloads = []
  const ignored = all
    .map(([name]) => name)
    .filter(name => !(name in env) && name !== 'NODE_OPTIONS')
  for (const [i, flag] of flags.entries()) {
    const specifier = flags[i + 1] ?? ''
    if (behaviourFlag.test(flag)) ignored.push(flag)
    if (!loadingFlag.test(flag) || compilers.test(specifier)) continue
    if (/env-file|loader/.test(flag)) ignored.push(`${flag} ${specifier}`)
    else preloads.push({ specifier, isRequire: /^-+r/.test(flag) })
  }
  return { file, args: words.args, env, preloads, ignored }
}

function isProgram(word: string): boolean {
  return !prefixes.includes(word) && !assignment.test(word)
}

/** Returns the script's last command, which starts the server, and the variables set before it. */
function wordsOf({ ...scripts }: Record<string, unknown>, name: string): string[] {
  const script = scripts[name]
  delete scripts[name]
  let words: string[] = []
  let isCut = false
  for (const token of typeof script === 'string' ? tokensOf(script) : []) {
    if (typeof token !== 'string' && 'op' in token && /^(?:&&|;)$/.test(token.op)) {
      if (words.some(isProgram)) words = []
      isCut = false
    } else if (typeof token !== 'string' && !('pattern' in token)) isCut = true
    else if (!isCut) words.push(typeof token === 'string' ? token : token.pattern)
  }
  const at = words.findIndex(isProgram)
  const [program = '', other = '', ...args] = words
    .slice(at)
    .filter(one => !/^(?:run|--)$/.test(one))
  if (!/^(?:p?npm|yarn|bun)$/.test(program) || !Object.hasOwn(scripts, other)) return words
  return [...words.slice(0, at), ...wordsOf(scripts, other), ...args]
}

/** `${A:-b}` becomes its default. Other variables stay, since only an instance knows them. */
function tokensOf(script: string): ReturnType<typeof parse> {
  try {
    return parse(script.replace(/ \d>/g, ' >'), name => /:?-(.*)/.exec(name)?.[1] ?? `\${${name}}`)
  } catch {
    // A shell would not run this script either.
    return []
  }
}

/** The file of this name, whose extension may be left out, as Node allows. */
export function fileAt(path: string): string | undefined {
  const candidates = [path, `${path}.js`, join(path, 'index.js')]
  return candidates.find(one => statSync(one, { throwIfNoEntry: false })?.isFile())
}

/** Finds the JavaScript file behind a command that a dependency installs. */
export function installedProgram(dir: string, name: string): string | undefined {
  if (!/^[\w.-]+$/.test(name)) return undefined
  for (let at = resolve(dir); ; at = dirname(at)) {
    const link = join(at, 'node_modules/.bin', name)
    if (existsSync(link)) {
      const shim = process.platform === 'win32' && shimTarget(readFileSync(link, 'utf8'))
      const file = realpathSync(shim ? join(dirname(link), shim) : link)
      return isCode(file) || extname(file) === '' ? file : undefined
    }
    if (at === dirname(at)) return undefined
  }
}
