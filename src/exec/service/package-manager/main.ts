/**
 * Stands in for npm, npx, yarn, pnpm and `node --run` in the commands of a service. It prints the
 * shell command that the package manager would run, so that no process of its own stays in memory
 * or in the way of signals.
 */
import { existsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import {
  isExec,
  parseArguments,
  Refusal,
  type Request,
  selectsPackages,
  targetOf,
} from '../../../base/packages/arguments.ts'
import {
  inOrder,
  type Package,
  packageAt,
  selectedPackages,
  upFrom,
} from '../../../base/packages/workspaces.ts'
import { npmVariables } from '../../../model/manifests/service.ts'

function commandOf(request: Request): string {
  const { tool, options, words } = request
  const isProgram = isExec(words[0])
  const [name = '', ...extra] = targetOf(request)
  const start = resolve(options.dir?.at(-1) ?? '.')
  const own = upFrom(start).map(packageAt).find(Boolean) ?? { dir: start, json: {} }
  const isMany = selectsPackages(request)
  const packages = isMany ? selectedPackages(request, own, '.') : [own]
  const skipsMissing = options.optional || (tool === 'pnpm' && (options.all || packages.length > 1))
  const linesOf = (one: Package): string[] => {
    const script = isProgram ? undefined : scriptLines(tool, one, name, extra)
    if (script !== undefined) return script
    if (!isProgram && /^(?:|i|ci|install|add|prune)$/.test(name)) {
      throw new Refusal(
        'a service starts with the packages that were deployed; install them before the deploy',
      )
    }
    if (!isProgram && skipsMissing) return []
    if (!isProgram && /^(?:npm|node)$/.test(tool)) {
      throw new Refusal(`${join(one.dir, 'package.json')} has no script "${name}"`)
    }
    const program = name.replace(/^@[^/]+\//, '').replace(/@.*/, '')
    const command = [program, ...extra].map(quote).join(' ')
    return [`cd ${quote(isMany ? one.dir : start)}`, `exec ${command}`]
  }
  const commandIn = (one: Package): string[] => {
    const lines = linesOf(one)
    const bins = upFrom(one.dir).map(dir => join(dir, 'node_modules/.bin'))
    const variables = { ...npmVariables(one.json), npm_package_json: `${one.dir}/package.json` }
    const exports = Object.entries(variables).map(([key, text]) => `export ${key}=${quote(text)}`)
    const path = `export PATH=${quote(bins.join(':'))}:"$PATH" INIT_CWD="$PWD"`
    return lines.length === 0 ? [] : [[path, ...exports, ...lines].join('\n')]
  }
  const ordered = tool === 'pnpm' ? inOrder(packages) : packages.map(one => [one])
  const groups = (options.parallel ? [packages] : ordered).map(group => group.flatMap(commandIn))
  const commands = groups.flat()
  if (commands.length === 0 && !options.optional)
    throw new Refusal(`no workspace has a script "${name}"`)
  return commands.length > 1 ? groups.map(together).join('\n') : commands.join()
}

/** Undefined if the package has no such script. */
function scriptLines(tool: string, { dir, json }: Package, name: string, extra: string[]) {
  const hasServer = existsSync(`${dir}/server.js`)
  const scripts = { ...(hasServer && { start: 'node server.js' }), ...Object(json.scripts) }
  if (!Object.hasOwn(scripts, name)) return undefined
  const id = JSON.stringify([dir, name, extra])
  const running = process.env.FND_RUNNING_SCRIPTS ?? ''
  if (running.includes(id)) {
    throw new Refusal(
      `the script "${name}" of ${dir}/package.json starts itself: ${scripts[name]}`,
      1,
    )
  }
  const run = (event: string, command: string, how = '') =>
    `npm_lifecycle_event=${quote(event)} ${how} sh -c ${quote(command)} || exit`
  const hook = (event: string) =>
    tool !== 'node' && scripts[event] ? [run(event, scripts[event])] : []
  const after = hook(`post${name}`)
  return [
    `export FND_RUNNING_SCRIPTS=${quote(running + id)}`,
    `cd ${quote(dir)}`,
    ...hook(`pre${name}`),
    run(name, [scripts[name], ...extra.map(quote)].join(' '), after.length > 0 ? '' : 'exec env'),
    ...after,
  ]
}

/** Runs commands at the same time, and exits as soon as one of them fails. */
function together(commands: string[]): string {
  if (commands.length === 1) return `(${commands[0]}) || exit`
  const jobs = commands.map(command => `{ (${command}) || kill -USR1 $$; } &`)
  return ["trap 'exit 1' USR1", ...jobs, 'wait'].join('\n')
}

function quote(text: string): string {
  return `'${text.replaceAll("'", `'\\''`)}'`
}

try {
  console.log(commandOf(parseArguments(process.argv.slice(2))))
} catch (error) {
  if (!(error instanceof Refusal)) throw error
  console.error(`${process.argv[2]}: ${error.message}`)
  process.exit(error.code)
}
