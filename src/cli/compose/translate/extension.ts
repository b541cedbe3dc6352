/** Reads `x-fnd` with the readers of app.yaml, so that it has every setting of fnd. Pure. */

import { CliError } from '../../../base/cli-error.ts'
import type { Reader } from '../../project/document.ts'
import { type AppFile, appFile, type FuncFile, funcFile } from '../../project/format.ts'
import { escapeVariables } from '../../project/variables.ts'
import { YamlFile } from '../../project/yaml-file.ts'
import { anyOf } from '../patterns.ts'
import type { Value } from '../spec/value.ts'
import { composeKeyOf } from '../words.ts'
import { warnOfVariables } from './settings.ts'

/** Fields of app.yaml that describe code other than an image, or belong to Fn's formats. */
const foreignFields = anyOf(`
  name version schema_version build_image run_image tests content_type exec mode include exclude
  override patch runtime format dialect stages services functions`)

/**
 * The fields in which a deploy expands variables. Their values are escaped, because Compose's
 * interpolation has already been applied.
 */
const expanded = /x-fnd\.(?:jwt_key|annotations\..*|schedules\..*\.headers\..*)$/

export function serviceExtension(service: Value): FuncFile {
  const extension = service.get('x-fnd')
  for (const key of ['commands', 'schedules']) {
    const value = extension?.get(key)
    if (value !== undefined) warnOfVariables(value, 'a command can read a variable as $$NAME')
  }
  extension?.get('mounts')?.refuse('belongs under the x-fnd at the top of the file')
  return readExtension(extension, funcFile)
}

export function appExtension(root: Value): AppFile {
  return readExtension(root.get('x-fnd'), appFile)
}

function readExtension<T extends object>(extension: Value | undefined, reader: Reader<T>): T {
  const fields = {} as T
  for (const [key, value] of extension?.entries() ?? []) {
    const own = composeKeyOf(key)
    if (own !== undefined) value.refuse(`is refused: use Compose's own key ${own} in the service`)
    else if (foreignFields.test(key)) value.refuse('does not apply to a Compose file')
    else if (key !== 'mounts') Object.assign(fields, readField(key, value, reader))
  }
  return fields
}

function readField<T>(key: string, value: Value, reader: Reader<T>): T | undefined {
  const { place, scope } = value.origin
  const relocate = (text: string): string => text.replace('x-fnd:1', () => place)
  const warn = (text: string): void => {
    // In app.yaml, an unknown field may be another tool's. Here it can only be a mistake.
    const unknown = text.replace(/^warning: (.*?) is ignored/, '$1 is not a setting of fnd here')
    if (unknown !== text) scope.reading.refusals.add(relocate(unknown))
    else if (!text.includes('used as written')) scope.reading.notes.add(relocate(text))
  }
  try {
    const file = new YamlFile('x-fnd', `{${JSON.stringify(key)}: ${jsonOf(value)}}`, warn)
    return reader({ file, node: file.root, field: value.origin.key.slice(0, -key.length - 1) })
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    scope.reading.refusals.add(relocate(error.message))
    return undefined
  }
}

function jsonOf({ content, origin }: Value): string {
  if (Array.isArray(content)) return `[${content.map(jsonOf).join(', ')}]`
  if (content instanceof Map) {
    const pairs = [...content].map(([key, one]) => `${JSON.stringify(key)}: ${jsonOf(one)}`)
    return `{${pairs.join(', ')}}`
  }
  if (content === null || origin.isTyped) return String(content)
  return JSON.stringify(expanded.test(origin.key) ? escapeVariables(content) : content)
}
