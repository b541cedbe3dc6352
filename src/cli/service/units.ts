/** The texts of the systemd units. The files in packaging/ are their only source. */
import { parse } from 'shell-quote'
import service from '../../../packaging/fnd.service' with { type: 'text' }
import backupService from '../../../packaging/fnd-backup.service' with { type: 'text' }
import backupTimer from '../../../packaging/fnd-backup.timer' with { type: 'text' }
import { type Settings, servicePaths } from '../../config/service.ts'

export const dropInPath = `${servicePaths.unitDir}/fnd.service.d/10-paths.conf`

/** The units by file name, for an executable at this path. */
export function unitsFor(executable: string): Readonly<Record<string, string>> {
  const moved = (text: string): string => text.replaceAll(servicePaths.executable, executable)
  return {
    'fnd.service': moved(service),
    'fnd-backup.service': moved(backupService),
    'fnd-backup.timer': backupTimer,
  }
}

/** Builds the drop-in that lets the sandboxed unit use another data directory, or home paths. */
export function dropInFor(dataDir: string, paths: readonly string[]): string | undefined {
  const quoted = `"${dataDir.replace(/["\\]/g, '\\$&').replaceAll('%', '%%')}"`
  const isMoved = dataDir !== servicePaths.stateDir
  const isInHome = paths.some(path => /^\/(root|home|run\/user)(\/|$)/.test(path))
  if (!isMoved && !isInHome) return undefined
  return [
    `# Written by fnd service install for the paths in ${servicePaths.settings}.`,
    ...(isMoved ? ['[Unit]', `RequiresMountsFor=${quoted}`] : []),
    '[Service]',
    ...(isMoved ? [`ReadWritePaths=${quoted}`] : []),
    ...(isInHome ? ['ProtectHome=read-only'] : []),
    '',
  ].join('\n')
}

/** What an operator added to a unit file by hand. */
export interface UnitEdits {
  readonly environment: Settings
  /** The arguments of `ExecStart`. */
  readonly args: readonly string[]
  /** Directives that fnd's own unit does not have. */
  readonly others: readonly string[]
}

export function editsIn(unit: string): UnitEdits {
  const own = directivesOf(service)
  const added = directivesOf(unit).filter(line => !own.includes(line))
  const keyOf = (line: string): string => line.split('=', 1)[0] ?? ''
  const wordsOf = (key: string): string[] =>
    added
      .filter(line => keyOf(line) === key)
      .flatMap(line => parse(line.slice(key.length + 1), name => `$${name}`))
      .flatMap(word => (typeof word === 'string' ? word : 'pattern' in word ? word.pattern : []))
  const assignments = wordsOf('Environment').map(word => word.split(/=(.*)/s, 2))
  const ownKeys = own.map(keyOf).filter(key => key !== 'EnvironmentFile')
  return {
    environment: Object.fromEntries(assignments),
    args: wordsOf('ExecStart').slice(1),
    others: added.filter(line => !ownKeys.includes(keyOf(line))),
  }
}

function directivesOf(unit: string): string[] {
  const lines = unit.replaceAll('\\\n', ' ').split('\n')
  return lines.map(line => line.trim().replace(/\s*=\s*/, '=')).filter(line => /^\w+=/.test(line))
}
