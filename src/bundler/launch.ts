/** Reads from a module's code how it has to be started, for the manifest of its bundle. */

import { readFileSync } from 'node:fs'
import { dirname } from 'node:path'
import type { Manifest } from '../model/manifests/manifest.ts'
import { relativePath, slashed } from './platform.ts'
import { installedProgram, type StartScript, startScriptOf } from './start-script.ts'
import { nearestDirWith } from './trace/references.ts'
import type { Traced } from './trace/trace.ts'

/** The default concurrency of a module, which is high because handlers mostly wait for I/O. */
const moduleConcurrency = 100

const defaultExport = /\bexport default\b|\bas default\b/
const namedHandler = /\bexports?\b[^;]*\b(?:handler|GET|POST)\b/
const listens = /\b(?:listen|serve)\b/

/** Finds the program that serves a module which neither exports a handler nor listens. */
export function findLauncher(
  project: string,
  entry: string,
  { own }: Traced,
): Pick<StartScript, 'file' | 'args'> | undefined {
  const code = own.get(entry) ?? ''
  const google = [...own.values()].find(one => /functions-framework['"]/.test(one))
  const target = /\b(?:http|cloudEvent)\)?\(\s*['"]([\w-]+)['"]/.exec(google ?? '')?.[1]
  const isServing =
    defaultExport.test(code) ||
    namedHandler.test(code) ||
    code.includes('module.exports') ||
    [...own.values()].some(one => listens.test(one))
  const script = startScriptOf(project)
  const isPlugin =
    slashed(script?.file ?? '').includes('/fastify-cli/') &&
    script?.args.includes(relativePath(project, entry))
  if (target === undefined && isServing && !isPlugin) return undefined
  if (script !== undefined && script.file !== entry) return script
  const file = target === undefined ? undefined : installedProgram(project, 'functions-framework')
  if (file === undefined) return undefined
  return { file, args: [`--target=${target}`, `--source=${relativePath(project, entry)}`] }
}

type Launch = Pick<
  Manifest,
  | 'listens'
  | 'deno'
  | 'platform'
  | 'main'
  | 'form'
  | 'concurrency'
  | 'nativeEnv'
  | 'clustered'
  | 'noThreads'
  | 'connectingIp'
  | 'encodesBody'
  | 'netlify'
>

export function launchOf(entry: string, traced: Traced, hasWranglerConfig: boolean): Launch {
  const code = traced.own.get(entry) ?? ''
  const all = [...traced.own.values()]
  const isFdk =
    [...traced.files.keys()].some(path => /@fnproject[\\/]fdk[\\/]/.test(path)) ||
    all.some(one => one.includes('FN_LISTENER'))
  const hasAddon = traced.files.keys().some(path => path.endsWith('.node'))
  return {
    ...(traced.isServer ? { listens: true } : {}),
    ...(all.some(needsDeno) ? { deno: true } : {}),
    ...(isLambda(code) ? { platform: 'lambda' } : {}),
    ...(hasWranglerConfig || all.some(needsCloudflare) ? { platform: 'cloudflare' } : {}),
    ...(isForNetlify(entry, all) ? { netlify: true } : {}),
    ...cloudflareHeadersOf(traced, hasWranglerConfig),
    ...(hasAddon || all.some(one => nativeEnvUse.test(one)) ? { nativeEnv: true } : {}),
    ...(all.some(listensInWorkers) ? { clustered: true } : {}),
    ...(traced.namesThreads ? {} : { noThreads: true }),
    ...(runsAsMain(code) ? { main: true } : {}),
    ...(isFdk ? { form: 'fdk' } : { concurrency: isLambda(code) ? 1 : moduleConcurrency }),
  }
}

/**
 * Finds the Cloudflare headers that the code uses, because handling them costs time in every call.
 * Packages count only in a project that is surely a Worker.
 */
function cloudflareHeadersOf({ own, files }: Traced, hasWranglerConfig: boolean): Launch {
  const isPackaged = (path: string) => /\.[cm]?js$/.test(path) && !own.has(path)
  const packaged = hasWranglerConfig ? [...files.keys()].filter(isPackaged) : []
  const all = [...own.values(), ...packaged.map(path => readFileSync(path, 'latin1'))]
  const uses = (header: RegExp) => all.some(code => header.test(code))
  return {
    ...(uses(/cf-connecting-ip|"@?hono\/cloudflare-workers"/i) ? { connectingIp: true } : {}),
    ...(uses(/content-encoding/i) ? { encodesBody: true } : {}),
  }
}

const nativeApis = String.raw`(?:spawn(?:Sync)?|which|s3|S3Client|sql|SQL|redis|RedisClient)\b`
/** These Bun APIs read the native environment, not `process.env`. */
const nativeEnvUse = new RegExp(
  String.raw`\bBun\.${nativeApis}|\b${nativeApis}[^;]*\} from "bun"|\bnew Worker\(|"bun:ffi"`,
)

/** Whether the primary of `node:cluster` only forks, and leaves the serving to its workers. */
function listensInWorkers(code: string): boolean {
  if (!/"(?:node:)?cluster"/.test(code) || !/\bfork\)?\(/.test(code)) return false
  const primaryBranch = /^( *)if \([^!\n]*\bis(?:Primary|Master)\b.*\n(?:\1 .*\n)*/gm
  const checksRole = /\bis(?:Primary|Master|Worker)\b/.test(code)
  return (
    checksRole &&
    !(code.match(primaryBranch) ?? []).some(branch => /\b(?:listen|serve)\(/.test(branch))
  )
}

/** Workers import `.wasm` compiled and `.html` as text, where Bun gives a path and a bundle. */
function needsCloudflare(code: string): boolean {
  return [
    /\bcaches\.(?:default\b|open\()|\b(?:req|request|raw)\.cf\b/,
    /"cloudflare:workers"|\bscheduler\.wait\(|\bsubtle\.timingSafeEqual\(/,
    /\.wasm\?module"|\bnew (?:crypto\.Digest|FixedLength|IdentityTransform)Stream\b/,
    /\bsubtle\.digest\((?:\{\s*name: )?"(?:MD5|md5)"/,
    /\bimport (\w+) from "[^"]*\.wasm";.*\bWebAssembly\.\w+\(\1\b/s,
    /\bimport (\w+) from "[^"]*\.html";.*\b(?:Response|html)\(\1\b/s,
  ].some(pattern => pattern.test(code))
}

/** The entry's own text is read, because `all` has lost the imports of types. */
function isForNetlify(entry: string, all: readonly string[]): boolean {
  return (
    slashed(entry).includes('/netlify/functions/') ||
    nearestDirWith(dirname(entry), 'netlify.toml') !== undefined ||
    readFileSync(entry, 'latin1').includes('@netlify/functions') ||
    all.some(code => /"@netlify\/functions"|\bNetlify\.(?:env|context)\b/.test(code))
  )
}

/** Code that checks whether `Deno` exists also runs without it. */
function needsDeno(code: string): boolean {
  return (
    /\bDeno\.\w+[.(]/.test(code) && !/\btypeof Deno\b|\bglobalThis\.Deno\b|"Deno" in\b/.test(code)
  )
}

/** Behind `if (import.meta.main)` a server starts itself, but a handler has its command line. */
function runsAsMain(code: string): boolean {
  if (defaultExport.test(code)) return false
  if (!/\b(?:import\.meta|require)\.main\b/.test(code)) return true
  return listens.test(code) || !/\bexports?\b/.test(code)
}

/** Lambda gives an instance one event at a time, and handlers rely on that. */
function isLambda(code: string): boolean {
  if (defaultExport.test(code) || /\bmodule\.exports = [^{]|\.listen\(|\bserve\(/.test(code))
    return false
  return /\bexports?\b[^;]*(?:\b(?:lambdaH|h)andler\b|\(_?event\b)/.test(code)
}
