/**
 * Makes dist/fnd: one executable that holds Bun, the program, the LMDB addon and all assets.
 * `bun build.ts [--target NAME] [--outfile PATH] [--release DIR] [--command-version N]
 * [--scale-speed N]`; the last two are for tests.
 * See docs/internals/releasing.md for what each target needs.
 */

import { execFileSync } from 'node:child_process'
import {
  chmodSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { parseArgs } from 'node:util'
import type { BunPlugin } from 'bun'
import manifest from './package.json' with { type: 'json' }
import { signAdHoc } from './scripts/build/ad-hoc-signature.ts'
import { packageFile } from './scripts/build/package-files.ts'
import {
  bunOf,
  cxxFolders,
  extensionOf,
  lmdbAddonOf,
  type Machine,
  machineOf,
  outputName,
  releasedTargets,
  runsOn,
  sourcePattern,
  type Target,
  targetFor,
  targetsOn,
} from './scripts/build/targets.ts'
import { bundleConsole } from './src/api/console/bundle.ts'
import { fixesPreloadSource, preloadSource } from './src/runtime/fixes/source.ts'
import { nodeSources } from './src/runtime/on-node/source.ts'
import type { EmbeddedLibrary } from './src/store/disk/lmdb-addon.ts'

const root = import.meta.dir
/** An entry point of its own, because it shares the addon and other assets with the program. */
const executorThread = 'src/redis/replication/thread.ts'
const runtimeMain = 'src/runtime/main.ts'
/** These two are entry points too, because they start often and then have bytecode. */
const volumeThread = 'src/volumes/disk/thread.ts'
const diskThread = 'src/store/disk/thread.ts'

export function thisMachine(): Machine {
  const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } }
  return machineOf(process.platform, process.arch, header.glibcVersionRuntime !== undefined)
}

/**
 * The C++ runtime that the addon needs and that a machine with nothing but libc lacks. On musl,
 * Bun itself is linked to it, so that the machine has it or cannot run the program at all.
 */
function cxxLibraries(target: Target, host: Machine): EmbeddedLibrary[] {
  if (target.libc === 'musl') return []
  const wanted = [
    { soname: 'libgcc_s.so.1', symbol: '_Unwind_Resume' },
    { soname: 'libstdc++.so.6', symbol: '__cxa_end_catch' },
  ]
  const found = wanted.flatMap(({ soname, symbol }) => {
    const folder = cxxFolders(target, host).find(one => existsSync(join(one, soname)))
    return folder === undefined ? [] : { soname, symbol, path: realpathSync(join(folder, soname)) }
  })
  if (found.length === wanted.length) return found
  console.error(
    `note: this machine has no C++ runtime for ${target.name}, so the server needs its own. ` +
      'Debian and Ubuntu always have it (libstdc++6).',
  )
  return []
}

/** The text of a module that hands lmdb its addon out of the executable. */
async function addonModule(target: Target, host: Machine): Promise<string> {
  const addon = await packageFile(lmdbAddonOf(target), 'lmdb')
  const libraries = cxxLibraries(target, host)
  const asset = (path: string) => `${JSON.stringify(path)} with { type: 'file' }`
  return [
    `import { loadEmbeddedAddon } from ${JSON.stringify(join(root, 'src/store/disk/lmdb-addon.ts'))}`,
    `import addon from ${asset(addon)}`,
    ...libraries.map(({ path }, index) => `import library${index} from ${asset(path)}`),
    'const libraries = [',
    ...libraries.map(
      ({ soname, symbol }, i) =>
        `  { soname: '${soname}', symbol: '${symbol}', path: library${i} },`,
    ),
    ']',
    'export default () => loadEmbeddedAddon(addon, libraries)',
  ].join('\n')
}

/** Native parts of packages: LMDB's is embedded, those that only give speed are left out. */
async function nativePlugin(target: Target, host: Machine): Promise<BunPlugin> {
  const addon = await addonModule(target, host)
  return {
    name: 'native',
    setup(build) {
      build.onResolve({ filter: /^node-gyp-build-optional-packages$/ }, () => {
        return { path: 'lmdb-addon', namespace: 'native' }
      })
      build.onLoad({ filter: /^lmdb-addon$/, namespace: 'native' }, () => {
        return { contents: addon, loader: 'js', resolveDir: root }
      })
      build.onResolve({ filter: /^(msgpackr-extract|cpu-features)$|sshcrypto\.node$/ }, args => {
        return { path: args.path, namespace: 'native-absent' }
      })
      // dockerode loads these for what fnd does not use: hosts by ssh, and BuildKit.
      build.onResolve({ filter: /^(ssh2|@grpc\/grpc-js|@grpc\/proto-loader)$/ }, args => {
        return { path: args.path, namespace: 'unused' }
      })
      build.onLoad({ filter: /.*/, namespace: 'unused' }, () => {
        return { contents: 'module.exports = {}', loader: 'js' }
      })
      build.onLoad({ filter: /.*/, namespace: 'native-absent' }, args => {
        return { contents: `throw new Error('${args.path} is not embedded')`, loader: 'js' }
      })
    },
  }
}

/** A program of its own, as one text. */
async function bundled(path: string): Promise<string> {
  const built = await Bun.build({
    entrypoints: [join(root, path)],
    target: 'bun',
    minify: { syntax: true, whitespace: true, identifiers: false },
  })
  const [output] = built.outputs
  if (output === undefined) throw new Error(`${path} did not bundle`)
  return output.text()
}

/** The text of a module that gives the URL of an embedded thread. */
async function threadModule(name: string, path: string): Promise<string> {
  return `const text = ${JSON.stringify(await bundled(path))}
    let url
    export const ${name} = () =>
      (url ??= URL.createObjectURL(new Blob([text], { type: 'text/javascript' })))`
}

/** The executable holds the programs that it starts as texts, where the source refers to files. */
async function programsPlugin({ isClient }: Target): Promise<BunPlugin> {
  // Not inside the plugin: a build waits for ever for a build that one of its own plugins starts.
  const modules = {
    'src/bundler/directory/hash-thread-source.ts': await threadModule(
      'hashThreadUrl',
      'src/bundler/directory/hash-thread.ts',
    ),
    'src/runtime/fixes/source.ts': `export const preloadSource = ${JSON.stringify(preloadSource)}
      export const fixesPreloadSource = ${JSON.stringify(fixesPreloadSource)}`,
    ...(!isClient && {
      'src/runtime/source.ts': `const text = ${JSON.stringify(await bundled(runtimeMain))}
        export const runtimeSource = async () => text`,
      'src/runtime/on-node/source.ts': `export const nodeSources = async () =>
        (${JSON.stringify(await nodeSources())})`,
      'src/exec/service/package-manager/source.ts': `export const packageManagerSource =
        ${JSON.stringify(await bundled('src/exec/service/package-manager/main.ts'))}`,
      'src/redis/replication/thread-source.ts': `export const executorThreadUrl =
        './${executorThread}'`,
      'src/store/disk/thread-source.ts': `export const diskThreadUrl = () => './${diskThread}'`,
      'src/volumes/disk/thread-source.ts': `export const volumeThreadUrl = () =>
        './${volumeThread}'`,
      'src/offsite/thread-source.ts': await threadModule(
        'bucketThreadUrl',
        'src/offsite/thread.ts',
      ),
      'src/history/thread-source.ts': await threadModule('threadUrl', 'src/history/thread.ts'),
      'src/logs/local/thread-source.ts': await threadModule(
        'searchThreadUrl',
        'src/logs/local/thread.ts',
      ),
    }),
  }
  return {
    name: 'programs',
    setup(build) {
      for (const [path, contents] of Object.entries(modules)) {
        build.onLoad({ filter: sourcePattern(path) }, () => ({ contents, loader: 'js' }))
      }
    },
  }
}

/** Embeds the console as files, which take no memory until they are read. */
async function consolePlugin(): Promise<BunPlugin> {
  const files = await bundleConsole()
  const names = [...files.keys()]
  const contents = `${names.map((name, at) => `import file${at} from 'console:${name}'`).join('\n')}
    const paths = new Map([${names.map((name, at) => `['${name}', file${at}]`).join()}])
    export const readConsoleFile = async name =>
      paths.get(name) && Bun.file(paths.get(name)).bytes()`
  return {
    name: 'console',
    setup(build) {
      build.onLoad({ filter: sourcePattern('src/api/console/files.ts') }, () => ({
        contents,
        loader: 'js',
      }))
      build.onResolve({ filter: /^console:/ }, ({ path }) => {
        return { path: `${path.slice('console:'.length)}.gz`, namespace: 'console' }
      })
      build.onLoad({ filter: /.*/, namespace: 'console' }, ({ path }) => {
        return { contents: files.get(path.slice(0, -'.gz'.length)) ?? '', loader: 'file' }
      })
    },
  }
}

/** Commit of the checkout. */
function commitOf(): string {
  const given = process.env.FND_COMMIT
  if (given !== undefined && given !== '') return given
  // An installed package may lie inside another project's repository.
  if (!existsSync(join(root, '.git'))) return 'unknown'
  const git = (...args: string[]) =>
    execFileSync('git', args, { cwd: root, encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] })
  try {
    return git('rev-parse', '--short', 'HEAD').trim()
  } catch {
    // A machine without git builds too.
    return 'unknown'
  }
}

export interface BuildOptions {
  readonly entry: string
  readonly outfile: string
  readonly target: Target
  /** The machine that builds. Tests and benchmarks name another, to get what it would make. */
  readonly host: Machine
  /** Makes a build that stands for a later version of fnd, to try upgrades with. */
  readonly commandVersion?: number
  /** Makes a build whose scale hint runs on a faster clock. */
  readonly scaleSpeed?: number
}

export async function build(options: BuildOptions): Promise<void> {
  const { entry, outfile, target, host, commandVersion, scaleSpeed = 1 } = options
  const runtime = runsOn(target, host) ? undefined : await packageFile(bunOf(target), 'bun')
  const suffix = commandVersion === undefined ? '' : `+commands.${commandVersion}`
  const programs = await programsPlugin(target)
  const { os, cpu, isClient } = target
  const threads = [executorThread, diskThread, volumeThread].map(path => join(root, path))
  mkdirSync(dirname(outfile), { recursive: true })
  // Written beside its place and renamed: a running fnd keeps the file it was started from.
  const scratch = mkdtempSync(`${outfile}.partial-`)
  const partial = join(scratch, `fnd${extensionOf(target)}`)
  try {
    const built = await Bun.build({
      entrypoints: isClient ? [entry] : [entry, ...threads],
      root,
      target: 'bun',
      format: 'esm',
      minify: { syntax: true, whitespace: true, identifiers: false },
      bytecode: runtime === undefined,
      // What is imported on demand then costs nothing at the start.
      splitting: true,
      // Costs 1 % of the size and no time; a crash then names lines of the source.
      sourcemap: 'inline',
      define: {
        FND_VERSION: JSON.stringify(`${manifest.version}${suffix}`),
        FND_COMMIT: JSON.stringify(commitOf()),
        ...(commandVersion === undefined ? {} : { FND_COMMAND_VERSION: String(commandVersion) }),
        FND_SCALE_SPEED: String(scaleSpeed),
        'process.env.NODE_ENV': JSON.stringify('production'),
      },
      plugins: isClient
        ? [programs]
        : [await nativePlugin(target, host), programs, await consolePlugin()],
      compile: {
        outfile: partial,
        // What lies in the directory where fnd is started must not change what it does.
        autoloadDotenv: false,
        autoloadBunfig: false,
        // These count for the code that is deployed: its packages are found by them, and functions
        // run in this same executable.
        autoloadPackageJson: true,
        autoloadTsconfig: true,
        // Bun replaces `process.arch` with that of the target, which is otherwise this machine's.
        ...(runtime !== undefined && {
          executablePath: runtime,
          target: `bun-${os}-${cpu}` as const,
        }),
      },
    })
    for (const log of built.logs) console.error(String(log))
    if (os === 'darwin' && cpu === 'x64')
      writeFileSync(partial, signAdHoc(readFileSync(partial), 'fnd'))
    chmodSync(partial, 0o755)
    renameSync(partial, outfile)
  } finally {
    // The compiler writes the maps that it embeds to files as well.
    rmSync(scratch, { recursive: true })
  }
}

export async function buildFnd(options: Omit<BuildOptions, 'entry'>): Promise<void> {
  const { outfile, target } = options
  const startedMs = performance.now()
  await build({ entry: join(root, target.isClient ? 'src/client.ts' : 'src/main.ts'), ...options })
  const megabytes = (Bun.file(outfile).size / 1e6).toFixed(0)
  const seconds = ((performance.now() - startedMs) / 1000).toFixed(1)
  console.error(`${outfile}: ${target.name}, ${megabytes} MB, built in ${seconds} s`)
}

/** Writes the executables, a package for each with glibc, the other files, and checksums. */
async function release(dir: string, chosen: readonly Target[], host: Machine): Promise<void> {
  const { makeDeb, monitoringFiles } = await import('./packaging/deb.ts')
  const { version } = manifest
  const names: string[] = []
  const write = (name: string, content: string | Uint8Array): void => {
    writeFileSync(join(dir, name), content)
    names.push(name)
  }
  const copy = (name: string): void => write(name, readFileSync(join(root, 'packaging', name)))
  for (const target of chosen) {
    const name = `fnd-${version}-${target.name}${extensionOf(target)}`
    const executable = join(dir, name)
    await buildFnd({ outfile: executable, target, host })
    // The plain file stays for the Dockerfile, and for the install scripts of earlier releases.
    names.push(name)
    write(`${name}.gz`, Bun.gzipSync(readFileSync(executable), { library: 'libdeflate' }))
    if (target.libc !== 'glibc' || target.isClient) continue
    const architecture = target.cpu === 'x64' ? 'amd64' : 'arm64'
    write(
      `fnd_${version}_${architecture}.deb`,
      await makeDeb({ executable, version, architecture }),
    )
  }
  const dockerfile = readFileSync(join(root, 'packaging/Dockerfile'), 'utf8')
  const server = chosen.find(target => !target.isClient)
  if (server !== undefined) {
    write('Dockerfile', dockerfile.replace('@VERSION@', version).replace('@TARGET@', server.name))
    for (const name of ['docker-entrypoint.sh', 'compose.yaml']) copy(name)
  }
  for (const name of [...monitoringFiles, 'install.sh']) copy(name)
  chmodSync(join(dir, 'install.sh'), 0o755)
  const sums = names.map(
    name => `${Bun.CryptoHasher.hash('sha256', readFileSync(join(dir, name)), 'hex')}  ${name}\n`,
  )
  writeFileSync(join(dir, 'SHA256SUMS'), sums.join(''))
  writeFileSync(join(dir, 'LICENSE'), readFileSync(join(root, 'LICENSE')))
}

function usage(text: string): never {
  console.error(text)
  process.exit(2)
}

function readFlags() {
  const text = { type: 'string' } as const
  const forTests = { 'command-version': text, 'scale-speed': text }
  try {
    return parseArgs({ options: { target: text, outfile: text, release: text, ...forTests } })
      .values
  } catch (error) {
    const flags = '[--target NAME] [--outfile PATH | --release DIR]'
    return usage(`${(error as Error).message}\nUsage: npm run build -- ${flags}`)
  }
}

if (import.meta.main) {
  const values = readFlags()
  const host = thisMachine()
  const targets = targetsOn(host)
  const named = targets.find(({ name }) => name === values.target)
  if (named === undefined && values.target !== undefined) {
    usage(`--target is one of ${targets.map(({ name }) => name).join(', ')}`)
  }
  const commandVersion = Number(values['command-version'] ?? 0)
  if (!Number.isSafeInteger(commandVersion) || commandVersion < 0 || commandVersion > 255) {
    usage('--command-version is a whole number up to 255')
  }
  const scaleSpeed = Number(values['scale-speed'] ?? 1)
  if (!(scaleSpeed >= 1)) usage('--scale-speed is a number from 1')
  if (values.release === undefined) {
    const target = named ?? targetFor(host)
    await buildFnd({
      outfile: resolve(values.outfile ?? join(root, 'dist', outputName(target, host))),
      target,
      host,
      scaleSpeed,
      ...(commandVersion === 0 ? {} : { commandVersion }),
    })
  } else if (values.outfile !== undefined || commandVersion > 0 || scaleSpeed > 1) {
    usage('--release takes none of --outfile, --command-version and --scale-speed')
  } else
    await release(resolve(values.release), named === undefined ? releasedTargets : [named], host)
}
