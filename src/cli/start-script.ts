/** Reads what `npm start` runs, where that is JavaScript. No shell is started. */
import { existsSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { dirname, extname, join, resolve } from 'node:path'
import { parse } from 'shell-quote'
import { decodeText, isCode } from './source.ts'
import { manifestOf } from './trace.ts'

export interface StartScript {
  /** Absolute. */
  readonly file: string
  readonly args: readonly string[]
  readonly env: Readonly<Record<string, string>>
  readonly preloads: readonly { readonly specifier: string; readonly isRequire: boolean }[]
  /** What cannot be applied, without the values of variables. */
  readonly left: readonly string[]
}

/** Programs that run the file they are given. */
const runners = ['node', 'bun', 'tsx', 'ts-node', 'nodemon', 'ts-node-dev', 'deno']
const prefixes = ['cross-env', 'env', 'export', 'set', 'exec', 'npx']
const loadingFlag = /^(?:-r|--(?:require|import|preload|(?:experimental-)?loader|env-file[\w-]*))$/
/** Hooks for what the runtime does by itself. */
const compilers =
  /^(?:ts-node|tsx|esm|tsconfig-paths|source-map-support|esbuild-register|@babel|@swc-node)(?:\/|$)/
const assignment = /^(\w+)=(.*)$/s
const unexpanded = /\$\{|`/

export function startScriptOf(dir: string): StartScript | undefined {
  const words = wordsOf(
    { start: webProcessOf(dir), ...(manifestOf(dir).scripts as object) },
    'start',
  )
  const settings = words.splice(0, words.findIndex(isProgram))
  const variables = settings.map(word => assignment.exec(word)).filter(match => match !== null)
  const all = variables.map(([, name = '', value = '']) => [name, value] as const)
  const { NODE_OPTIONS = '', ...env } = Object.fromEntries(
    all.filter(([, value]) => !unexpanded.test(value)),
  )
  const [program = '', ...rest] = words
  const isFile = (word: string, i: number) =>
    !word.startsWith('-') &&
    !loadingFlag.test(rest[i - 1] ?? '') &&
    (isCode(word) || fileAt(resolve(dir, word)) !== undefined)
  const at = runners.includes(program) ? rest.findIndex(isFile) : -1
  const file = at < 0 ? installedProgram(dir, program) : fileAt(resolve(dir, rest[at] ?? ''))
  if (file === undefined || (at < 0 && runners.includes(program))) return undefined
  const flags = [...NODE_OPTIONS.split(' '), ...rest.slice(0, at + 1)].flatMap(one =>
    one.split('='),
  )
  const preloads = []
  const left = all.map(([name]) => name).filter(name => !(name in env) && name !== 'NODE_OPTIONS')
  for (const [i, flag] of flags.entries()) {
    const specifier = flags[i + 1] ?? ''
    if (!loadingFlag.test(flag) || compilers.test(specifier)) continue
    if (/env-file|loader/.test(flag)) left.push(`${flag} ${specifier}`)
    else preloads.push({ specifier, isRequire: /^-+r/.test(flag) })
  }
  return { file, args: rest.slice(at + 1), env, preloads, left }
}

/** The command of a Procfile, as Heroku reads it. */
function webProcessOf(dir: string): string | undefined {
  const path = join(dir, 'Procfile')
  if (!existsSync(path)) return undefined
  return /^web:(.*)/m.exec(decodeText(path, readFileSync(path)))?.[1]
}

function isProgram(word: string): boolean {
  return !prefixes.includes(word) && !assignment.test(word)
}

/** The script's last command, which is the one that serves, behind the variables set before it. */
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

/** The file of this name, whose ending may be left out, as Node allows. */
export function fileAt(path: string): string | undefined {
  const candidates = [path, `${path}.js`, join(path, 'index.js')]
  return candidates.find(one => statSync(one, { throwIfNoEntry: false })?.isFile())
}

/** The JavaScript behind a command that a dependency brings. */
export function installedProgram(dir: string, name: string): string | undefined {
  if (!/^[\w.-]+$/.test(name)) return undefined
  for (let at = resolve(dir); ; at = dirname(at)) {
    const link = join(at, 'node_modules/.bin', name)
    if (existsSync(link)) {
      const file = realpathSync(link)
      return isCode(file) || extname(file) === '' ? file : undefined
    }
    if (at === dirname(at)) return undefined
  }
}
