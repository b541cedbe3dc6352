/** Names the files of other platforms that a deploy does not follow, with fnd's equivalent. */

import { readFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { lenientTextOf } from '../../base/text.ts'
import { statOf } from '../trace/references.ts'

type Commands = Readonly<Record<string, string>>

/** `commands` are the service's, by process type. What they already do is not named. */
export function unreadWarnings(dir: string, commands: Commands): string[] {
  const all = Object.values(commands).join('\n')
  const profiles = ['.profile', '.profile.d'].filter(
    name => statOf(join(dir, name)) !== undefined && !all.includes(name),
  )
  const steps = [...appJsonSteps(dir), ...flySteps(dir)]
  return [
    ...steps.filter(({ command }) => !all.includes(command)).map(({ text }) => text),
    ...profiles.map(
      name => `${name}; set its variables with --config, or source it in the start command`,
    ),
    ...(usesPlugAndPlay(resolve(dir)) && !all.includes('.pnp.') ? [plugAndPlay] : []),
  ].map(text => `warning: fnd does not read ${text}`)
}

interface Step {
  readonly command: string
  readonly text: string
}

const plugAndPlay =
  ".pnp.cjs of Yarn's Plug'n'Play; set nodeLinker: node-modules in .yarnrc.yml, and install again"

function releaseStep(source: string, command: string): Step {
  return {
    command,
    text: `${source}; to run it in each deploy, add to the Procfile: release: ${command}`,
  }
}

function appJsonSteps(dir: string): Step[] {
  const { scripts } = parsed(join(dir, 'app.json'), JSON.parse)
  const { dokku, postdeploy } = Object(scripts)
  const ofDokku = Object.entries(Object(dokku)).map(([name, command]) =>
    releaseStep(`the ${name} script of app.json`, String(command)),
  )
  // Heroku runs this one only after an app's first deploy.
  const once = [postdeploy?.command ?? postdeploy ?? []].flat().map(command => ({
    command,
    text: `the postdeploy script of app.json; run it once with: fnd exec APP/FN -- ${command}`,
  }))
  return [...ofDokku, ...once]
}

function flySteps(dir: string): Step[] {
  const command = Object(parsed(join(dir, 'fly.toml'), Bun.TOML.parse).deploy).release_command
  return typeof command === 'string' ? [releaseStep('release_command of fly.toml', command)] : []
}

/** In a workspace, the loader is at the root. */
function usesPlugAndPlay(dir: string): boolean {
  const has = (name: string) => statOf(join(dir, name)) !== undefined
  if (has('.pnp.cjs') || has('.pnp.js')) return true
  return !has('yarn.lock') && !has('.git') && dir !== dirname(dir) && usesPlugAndPlay(dirname(dir))
}

function parsed(path: string, parse: (text: string) => unknown): Record<string, unknown> {
  try {
    return Object(parse(lenientTextOf(readFileSync(path))))
  } catch {
    // The file is missing, or belongs to a tool with another format.
    return {}
  }
}
