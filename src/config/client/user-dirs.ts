/** Where fnd keeps a user's own files, by the conventions of each operating system. */
import { homedir } from 'node:os'
import { posix, win32 } from 'node:path'
import type { Env } from '../reader.ts'

/** A container may have neither HOME nor a passwd file; then `/` is used. */
export function homeFrom(env: Env, platform = process.platform): string {
  const given = platform === 'win32' ? env.USERPROFILE : env.HOME
  if (given !== undefined && given !== '') return given
  try {
    return homedir()
  } catch {
    return '/'
  }
}

const places = {
  config: {
    xdg: 'XDG_CONFIG_HOME',
    linux: '.config',
    darwin: 'Library/Application Support',
    windows: ['APPDATA', 'AppData/Roaming'],
  },
  state: {
    xdg: 'XDG_STATE_HOME',
    linux: '.local/state',
    darwin: 'Library/Caches',
    windows: ['LOCALAPPDATA', 'AppData/Local'],
  },
} as const

/** `config` holds the contexts. `state` holds what fnd can make again. */
export function userDir(kind: keyof typeof places, env: Env, platform = process.platform): string {
  const { xdg, linux, darwin, windows } = places[kind]
  const path = platform === 'win32' ? win32 : posix
  const [variable, below] =
    platform === 'win32' ? windows : [xdg, platform === 'darwin' ? darwin : linux]
  const given = env[variable] ?? ''
  return path.join(
    path.isAbsolute(given) ? given : path.join(homeFrom(env, platform), below),
    'fnd',
  )
}
