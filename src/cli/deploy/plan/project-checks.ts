/**
 * Checks the fields of a project that are valid alone, but not together. The server checks them
 * too, but only after the builds, and without the file and line.
 */
import { isNode, LineCounter, parseDocument } from 'yaml'
import { CliError } from '../../../base/cli-error.ts'
import { stringifyExact } from '../../../base/parse/json-text.ts'
import { anyPortSetting } from '../../../model/network/private-ports.ts'
import type { Annotations } from '../../../model/objects.ts'
import { countConflictOf } from '../../../model/services/instance-count.ts'
import { cycleErrorOf, dependencyErrorOf } from '../../../model/services/order.ts'
import { settingsConflict } from '../../../model/settings/settings.ts'
import { readTextFile } from '../../env-file.ts'

export interface CheckedFn {
  readonly name: string
  /** The file that describes it. */
  readonly file: string
  readonly annotations: Readonly<Record<string, unknown>>
}

/** `staying` has the stored services that the deploy keeps although the project lacks them. */
export function checkFieldsTogether(
  fns: readonly CheckedFn[],
  staying: readonly { readonly name: string }[],
  stage: string | undefined,
): void {
  const names = [...fns, ...staying].map(({ name }) => name)
  for (const fn of fns) {
    const stored = storedFormOf(fn)
    const errors = {
      depends_on: dependencyErrorOf(fn, names) ?? cycleErrorOf(fn, fns),
      min_instances: settingsConflict(stored),
      instances: stored[anyPortSetting] === 'true' ? undefined : countConflictOf(fn.name, stored),
    }
    for (const [field, error] of Object.entries(errors)) {
      if (error !== undefined)
        throw new CliError('usage', `${whereIs(field, fn, stage)}: ${error}`, { files: [fn.file] })
    }
  }
}

/** An empty value removes its setting. */
function storedFormOf({ annotations }: CheckedFn): Annotations {
  const set = Object.entries(annotations).filter(([, value]) => (value ?? '') !== '')
  return Object.fromEntries(set.map(([key, value]) => [key, stringifyExact(value)]))
}

/** The line of the field, or that of its service if it comes from an anchor or a flag. */
function whereIs(field: string, { file, name }: CheckedFn, stage: string | undefined): string {
  const lineCounter = new LineCounter()
  const document = parseDocument(readTextFile(file), { lineCounter, schema: 'failsafe' })
  const entries = [['services', name], ['functions', name], []]
  const staged = stage === undefined ? [] : ['stages', stage]
  const owners = [
    ...entries.map(entry => [...staged, ...entry]),
    ...entries.map(entry => [...entry, ...staged]),
    ...entries,
  ]
  const paths = [...owners.map(owner => [...owner, field]), ...entries]
  const [offset] = paths.map(path => document.getIn(path, true)).find(isNode)?.range ?? []
  return offset === undefined ? file : `${file}:${lineCounter.linePos(offset).line}`
}
