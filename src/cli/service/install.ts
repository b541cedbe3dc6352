/** `fnd service install`: checks the settings, writes the files, and restarts the service. */

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import type { Command } from 'commander'
import { CliError } from '../../base/cli-error.ts'
import { makeDir } from '../../base/files/fsync.ts'
import { commit, version } from '../../base/version.ts'
import { readConfig } from '../../config/config.ts'
import type { Env } from '../../config/reader.ts'
import {
  dataDirOf,
  parseSettings,
  type Settings,
  servicePaths,
  withSettings,
} from '../../config/service.ts'
import { announceUpgrade } from '../../config/upgrade.ts'
import { readTextFile } from '../env-file.ts'
import type { Session } from '../session.ts'
import { checkDataIsReadable } from './data-version.ts'
import { confirmDiscards } from './discards.ts'
import {
  isPackaged,
  putExecutable,
  putText,
  readIfExists,
  realPathOf,
  removeProgram,
  unitPath,
} from './files.ts'
import {
  pathsIn,
  settingsHead,
  settingsOfArgs,
  settingsOfEnv,
  settingsOfOptions,
  withAbsolutePaths,
} from './settings.ts'
import {
  requireRootAndSystemd,
  resetFailed,
  restartService,
  serviceState,
  systemctl,
} from './systemctl.ts'
import { dropInFor, dropInPath, editsIn, unitsFor } from './units.ts'

type Note = (line: string) => void

const savedUnitPath = '/etc/fnd/fnd.service.previous'

export async function installService(
  session: Session,
  command: Command,
  readyTimeoutMs: number,
): Promise<void> {
  requireRootAndSystemd('install')
  checkPackageNotShadowed()
  const note: Note = line => session.terminal.note(line)
  const state = await serviceState()
  if (state.LoadState === 'masked') {
    throw new CliError('failed', 'fnd.service is masked', { hint: 'run: systemctl unmask fnd' })
  }
  const before = currentSettings(command)
  const after = withSettings(before, givenSettings(command, session.host.env))
  const dataDir = checkSettings(parseSettings(after), note)
  checkDataIsReadable(dataDir)
  const dataDirBefore = dataDirOf(parseSettings(before))
  if (existsSync(join(dataDirBefore, 'store')) && !existsSync(join(dataDir, 'store'))) {
    note(`warning: the node starts empty in ${dataDir}; its former data stays in ${dataDirBefore}`)
  }

  await confirmDiscards(session, 'upgrade')

  await makeDir(dataDir, 0o711)
  await saveEditedUnit(note)
  await putSettings(after)
  if (!isPackaged()) await putProgram()
  else if (existsSync(unitPath)) {
    // An earlier installation would take precedence over the package.
    await systemctl('disable', 'fnd.service')
    removeProgram()
  }
  await systemctl('daemon-reload')
  await systemctl('enable', 'fnd.service')
  const result = await upgradeService(readyTimeoutMs, note)
  if (result.kind === 'failed') {
    const hint = await rollBack(before, state, after !== before)
    const cause = result.reason.replace(/^/gm, '  ')
    throw new CliError('failed', `the service did not start. Its log says:\n${cause}`, { hint })
  }
  if (result.kind !== 'ready') {
    throw new CliError('failed', `the service is installed and runs, but is ${result.reason}`, {
      hint: 'it keeps trying; see: fnd status, journalctl -u fnd',
    })
  }
  const target = parseSettings(after).FND_JOIN
  if (result.isOnlyNode && target && target !== parseSettings(before).FND_JOIN) {
    await rollBack(before, state, true)
    throw new CliError('failed', `the node did not join: ${dataDir} holds a cluster of its own`, {
      hint: 'stop the service and move that directory away, or pass an empty one with --data',
    })
  }
  const { url } = result
  await session.print(
    { version, commit, url, data: dataDir, settings: servicePaths.settings },
    () =>
      [
        `fnd ${version} is ready at ${url}`,
        `  settings  ${servicePaths.settings}`,
        `  data      ${dataDir}`,
        '  log       journalctl -u fnd',
        'deploy a function with: sudo fnd deploy hello.ts',
      ].join('\n'),
  )
}

/** Restarts the service, and asks the old process to leave its containers to the new one. */
async function upgradeService(readyTimeoutMs: number, note: Note) {
  const pid = Number((await serviceState()).MainPID)
  using _ = pid > 0 ? announceUpgrade(pid) : undefined
  return await restartService(readyTimeoutMs, note)
}

function checkPackageNotShadowed(): void {
  if (!isPackaged() || process.execPath === realPathOf(servicePaths.packagedExecutable)) return
  throw new CliError('failed', 'fnd is installed as a package on this machine', {
    hint: 'install the new .deb; to change settings, run: sudo /usr/bin/fnd service install',
  })
}

/** Returns the settings file, merged with the settings that an operator added to the unit. */
function currentSettings(command: Command): string {
  const text = readIfExists(servicePaths.settings) ?? settingsHead
  const { environment, args } = editsIn(readIfExists(unitPath) ?? '')
  const inFile = parseSettings(text)
  const effective = Object.entries(environment).filter(([name]) => !(name in inFile))
  const flags = settingsOfArgs(args, command.options)
  return withSettings(text, { ...Object.fromEntries(effective), ...flags })
}

function givenSettings(command: Command, env: Env): Settings {
  const { FND_JOIN_TOKEN_FILE: tokenFile, ...variables } = settingsOfEnv(env)
  // Copy the token, because deleting its file after the join would make every start fail.
  const token = tokenFile ? { FND_JOIN_TOKEN: readTextFile(tokenFile).trim() } : {}
  return withAbsolutePaths({ ...token, ...variables, ...settingsOfOptions(command) }, process.cwd())
}

/** Throws if the service could not start with these settings. Returns the data directory. */
function checkSettings(given: Settings, note: Note): string {
  const settings = withAbsolutePaths(given, servicePaths.stateDir)
  const read = readConfig({}, settings)
  for (const warning of read.ok ? read.config.warnings : []) note(`warning: ${warning}`)
  const errors = read.ok ? [] : [...read.errors]
  if (settings.FND_DATA === '') errors.push('--data: must not be empty')
  for (const { name, path } of pathsIn(settings)) {
    if (/^(\/var)?\/tmp(\/|$)/.test(realPathOf(path)) && !name.endsWith('_COMMAND')) {
      errors.push(
        `${name}: the service has its own temporary directories and cannot see ${path}; ` +
          `use a permanent directory such as ${name === 'FND_DATA' ? '/srv/fnd' : '/etc/fnd'}`,
      )
    } else if (name.startsWith('FND_TLS_') && !existsSync(path)) {
      errors.push(`${name}: there is no file ${path}`)
    }
  }
  if (errors.length === 0) return dataDirOf(settings)
  throw new CliError('usage', errors.join('\n'), {
    hint: `nothing was changed; correct the option, or ${servicePaths.settings}`,
  })
}

async function saveEditedUnit(note: Note): Promise<void> {
  const unit = readIfExists(unitPath)
  if (unit === undefined || unit === unitsFor(servicePaths.executable)['fnd.service']) return
  await putText(savedUnitPath, unit, 0o600)
  note(`replacing ${unitPath}; the previous one is saved as ${savedUnitPath}`)
  for (const line of editsIn(unit).others) {
    note(`warning: the new unit lacks ${line}; to keep it, add it with: systemctl edit fnd`)
  }
}

async function putSettings(text: string): Promise<void> {
  const settings = withAbsolutePaths(parseSettings(text), servicePaths.stateDir)
  const paths = pathsIn(settings).flatMap(({ path }) => [path, realPathOf(path)])
  // Configuration management may have linked the file from elsewhere.
  await putText(realPathOf(servicePaths.settings), text, 0o600)
  await putText(dropInPath, dropInFor(dataDirOf(settings), paths), 0o644)
}

async function putProgram(): Promise<void> {
  const { executable, unitDir } = servicePaths
  await putExecutable(executable)
  for (const [name, text] of Object.entries(unitsFor(executable))) {
    const path = join(unitDir, name)
    // The backup units hold a schedule and a destination, which operators adapt.
    if (path === unitPath || !existsSync(path)) await putText(path, text, 0o644)
  }
}

/**
 * Restores the settings and the state of the service, and returns a description of the result. The
 * new executable is kept, because it may already have upgraded the data.
 */
async function rollBack(settings: string, state: Settings, isChanged: boolean): Promise<string> {
  await systemctl('stop', 'fnd.service')
  await resetFailed()
  if (state.UnitFileState !== 'enabled') await systemctl('disable', 'fnd.service')
  await putSettings(settings)
  await systemctl('daemon-reload')
  if (isChanged && state.ActiveState === 'active') {
    const { kind } = await restartService(0, () => undefined)
    if (kind !== 'failed') return 'the service runs again with its previous settings'
  }
  const undone = isChanged ? ' and the new options were not saved' : ''
  return `the service is stopped${undone}; correct the cause and run this command again`
}
