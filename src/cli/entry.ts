/** Which file of a project begins: the one given, or what its package.json or habit names. */
import { existsSync, realpathSync, statSync } from 'node:fs'
import { dirname, extname, join, resolve } from 'node:path'
import { CliError } from './failure.ts'
import { isCode } from './source.ts'
import { manifestOf } from './trace.ts'

/** What `npm start` runs, where that is JavaScript. */
export interface StartScript {
  /** Absolute. */
  readonly file: string
  readonly args: readonly string[]
  /** Variables and flags in front of the file that change what it does. */
  readonly settings?: readonly string[]
}

const stems = ['index', 'main', 'func', 'mod', 'server', 'app', 'src/index', 'src/main']
const laterStems = ['src/server', 'src/app']
const endings = ['ts', 'tsx', 'mts', 'js', 'mjs', 'cjs', 'jsx']

export function entryOf(path: string): string {
  const stat = statSync(path, { throwIfNoEntry: false })
  if (stat === undefined) throw new CliError('usage', `there is no file or directory ${path}`)
  if (stat.isFile()) return resolve(path)
  const { module, main } = manifestOf(path)
  const named = [module, main].find(one => typeof one === 'string' && one !== '')
  const entry = typeof named === 'string' ? fileAt(resolve(path, named)) : undefined
  const found = entry ?? startScriptOf(path)?.file ?? habitualEntry(path)
  if (found !== undefined) return found
  throw new CliError('usage', `${path} has no index.ts, main.ts or func.js to begin with`, {
    hint: 'name the file itself, or set "main" in package.json; programs need --exec',
  })
}

function habitualEntry(dir: string): string | undefined {
  const names = [...stems, ...laterStems].flatMap(stem => endings.map(end => `${stem}.${end}`))
  return names.map(name => resolve(dir, name)).find(candidate => existsSync(candidate))
}

/** The file of this name, whose ending may be left out, as Node allows. */
function fileAt(path: string): string | undefined {
  const candidates = [path, `${path}.js`, join(path, 'index.js')]
  return candidates.find(one => statSync(one, { throwIfNoEntry: false })?.isFile())
}

/** Programs that run the file they are given. */
const runners = ['node', 'bun', 'tsx', 'ts-node', 'nodemon', 'ts-node-dev', 'deno']

const loadingFlag = /^(?:-r|--(?:require|import|preload|loader|env-file))$/
const settingPattern =
  /(?<!\S)(?:(?!PORT=|NODE_ENV=p)\w+(?==)|(?:-r|--(?:require|import|preload|env-file))[ =]\S+)/g

export function startScriptOf(dir: string): StartScript | undefined {
  const scripts = manifestOf(dir).scripts as Readonly<Record<string, unknown>> | undefined
  const script = scripts?.start
  if (typeof script !== 'string') return undefined
  // Only the last command serves; its environment variables belong in the config.
  const command = (script.split('&&').at(-1) ?? '').trim()
  const words = command.split(/\s+/)
  while (words[0] === 'cross-env' || /^\w+=/.test(words[0] ?? '')) words.shift()
  const [program = '', ...rest] = words
  if (runners.includes(program)) {
    const at = rest.findIndex(
      (word, i) =>
        !word.startsWith('-') &&
        !loadingFlag.test(rest[i - 1] ?? '') &&
        (isCode(word) || fileAt(resolve(dir, word)) !== undefined),
    )
    const file = at < 0 ? undefined : fileAt(resolve(dir, rest[at] ?? ''))
    const settings = command.match(settingPattern) ?? []
    return file === undefined ? undefined : { file, args: rest.slice(at + 1), settings }
  }
  const file = installedProgram(dir, program)
  return file === undefined ? undefined : { file, args: rest }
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
