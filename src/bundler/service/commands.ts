/** Follows a service's commands into the scripts that they call. No shell is started. */
import { join, resolve } from 'node:path'
import { CliError } from '../../base/cli-error.ts'
import { textAt } from '../files.ts'
import { relativePath } from '../platform.ts'
import { startOf } from '../script.ts'
import { manifestOf } from '../trace/package-json.ts'
import { statOf } from '../trace/references.ts'

/** A text that a shell runs, and how a message names it. */
export interface Commands {
  readonly place: string
  readonly text: string
}

const runsScripts = /\b(?:p?npm|yarn|bun|run-[sp]|turbo|lerna|nx)\b|--run\b/
const leavesProject =
  /\b(?:cd|workspaces?|turbo|lerna|nx)\b|\s(?:-[wCFr]|--(?:prefix|filter|cwd|dir|recursive))\b/

/** `packages` are the directories of the other packages that are deployed, as in a workspace. */
export function commandsReachedFrom(
  dir: string,
  processes: Readonly<Record<string, string>>,
  packages: readonly string[] = [],
): Commands[] {
  const reached = new Map<string, string>()
  for (const [type, text] of Object.entries(processes)) reached.set(`its ${type} command`, text)
  // The loop also reaches what it adds, and a place that is added twice keeps its turn.
  for (const text of reached.values()) {
    const words = [...new Set(text.match(/[\w./@:-]+/g))]
    const dirs = leavesProject.test(text) ? [dir, ...packages] : [dir]
    const scriptsIn = (one: string) =>
      packageScriptsOf(one, relativePath(dir, join(one, 'package.json')), words)
    const called = [
      ...(runsScripts.test(text) ? [...dirs.flatMap(scriptsIn), ...npmOptionsOf(dir)] : []),
      ...dirs.flatMap(one => words.flatMap(word => shellScriptAt(one, word))),
    ]
    for (const one of called) reached.set(one.place, one.text)
  }
  return Array.from(reached, ([place, text]) => ({ place, text }))
}

function packageScriptsOf(dir: string, place: string, words: readonly string[]): Commands[] {
  const names = words.map(word => word.replace(/^(?:p?npm|yarn):/, ''))
  const isNamed = (name: string) =>
    names.includes(name) || names.includes(name.replace(/^(?:pre|post)/, ''))
  return Object.entries(scriptsOf(dir))
    .filter(([name]) => isNamed(name))
    .map(([name, text]) => ({ place: `the script ${name} of ${place}`, text: String(text) }))
}

/** Includes the start script that npm implies. */
function scriptsOf(dir: string): object {
  try {
    const ofNpm = statOf(join(dir, 'server.js'))?.isFile() && { start: 'node server.js' }
    return { ...ofNpm, ...Object(manifestOf(dir).scripts) }
  } catch (error) {
    // An invalid package.json, such as a template, has no script that could run.
    if (error instanceof CliError) return {}
    throw error
  }
}

function npmOptionsOf(dir: string): Commands[] {
  const lines = textAt(join(dir, '.npmrc')).match(/^\s*node-options\s*=.*/gm) ?? []
  return lines.map(text => ({ place: '.npmrc', text }))
}

/** A script in another language has a command only in its first line. */
function shellScriptAt(dir: string, name: string): Commands[] {
  const path = resolve(dir, name)
  if (name.startsWith('/') || !statOf(path)?.isFile()) return []
  const [firstLine = ''] = /^#!.*/.exec(startOf(path)) ?? []
  const isShell = name.endsWith('.sh') || /\b(?:ba|da|z)?sh\b/.test(firstLine)
  return [{ place: name, text: isShell ? textAt(path) : firstLine }]
}
