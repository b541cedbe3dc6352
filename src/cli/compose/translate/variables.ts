/** A service's variables, and its `secrets` and `configs`. Pure. */

import { strictTextOf } from '../../../base/text.ts'
import type { FileMode } from '../../../model/images/file-modes.ts'
import { fileSecretPrefix } from '../../../model/images/mounted-files.ts'
import type { FileField } from '../../project/format.ts'
import { escapeVariables } from '../../project/variables.ts'
import { type EnvText, parseEnvFiles } from '../spec/env-file.ts'
import { targetOf } from '../spec/long-forms.ts'
import { readEnvFile, type Stack } from '../spec/stack.ts'
import type { Value } from '../spec/value.ts'
import { checkTarget } from './settings.ts'
import { statedModeOf } from './stated-modes.ts'

export interface Environment {
  readonly config: Record<string, string>
  readonly secrets: Record<string, string>
}

/** An entry without a value takes that of the variable with its name, if there is one. */
export function assignedText({ root }: Stack, name: string, value: Value): string | undefined {
  return value.content === null ? root.origin.scope.lookup(name) : value.text()
}

/** Only values written in the Compose file itself become config. All others become secrets. */
export function environmentOf(stack: Stack, service: Value): Environment {
  // The env files of an included service do not see the variables of its own `.env`.
  const { reading, lookup } = stack.root.origin.scope
  const own = service.get('environment')
  const files = service.itemsOf('env_file').flatMap(one => envTextOf(one) ?? [])
  const secrets = parseEnvFiles(files, name => lookup(name) ?? own?.get(name)?.text(), reading)
  const config = new Map<string, string>()
  for (const [name, value] of own?.entries() ?? []) {
    const text = assignedText(stack, name, value)
    if (/^$|\s/.test(name))
      own?.refuse(`has an invalid name at ${value.origin.place}; write NAME=value, without spaces`)
    secrets.delete(name)
    if (text === undefined) continue
    if (value.content === null || value.variables.length > 0) secrets.set(name, text)
    else config.set(name, escapeVariables(text))
  }
  return { config: Object.fromEntries(config), secrets: Object.fromEntries(secrets) }
}

function envTextOf(item: Value): EnvText | undefined {
  const { reading } = item.origin.scope
  const path = item.get('path')?.path()
  const format = item.textOf('format')
  if (path === undefined) return item.refuse('needs a path')
  if (format !== undefined && format !== 'raw') return item.refuse('can only have the format raw')
  reading.inputs.add(path)
  if (item.get('required')?.flag() === false && reading.disk.kindOf(path) === 'missing')
    return undefined
  return { ...readEnvFile(reading, path, item.where), isRaw: format === 'raw' }
}

export interface Grants {
  readonly files: FileField[]
  /** The names of secrets, by path. */
  readonly secretFiles: Record<string, string>
  readonly secrets: Record<string, string>
  /** The local files from which secrets come. */
  readonly secretSources: { source: string; target: string }[]
  /** The modes and owners that the entries state, by path. */
  readonly modes: Record<string, FileMode>
  /** The secrets that the user must set. */
  readonly external: string[]
}

export function definitionOf({ root }: Stack, section: string, item: Value): Value | undefined {
  const name = item.textOf('source') ?? ''
  const definition = root.get(section)?.entries().get(name)
  return definition ?? item.refuse(`names ${name}, which the top-level ${section} does not list`)
}

/** The name by which Docker would know a volume, secret or config. */
export function declaredName(definition: Value): string | undefined {
  const external = definition.get('external')
  return (external?.content instanceof Map ? external : definition).textOf('name')
}

export function grantsOf(stack: Stack, service: Value): Grants {
  const grants: Grants = {
    files: [],
    secretFiles: {},
    secrets: {},
    external: [],
    secretSources: [],
    modes: {},
  }
  for (const section of ['secrets', 'configs']) {
    for (const item of service.itemsOf(section)) {
      const definition = definitionOf(stack, section, item)
      const target = targetOf(section, item)
      if (definition === undefined || !checkTarget(item, target)) continue
      const mode = statedModeOf(item)
      if (mode !== undefined) grants.modes[target] = mode
      const source = item.textOf('source') ?? ''
      const external = definition.get('external')
      const file = section === 'configs' ? configFileOf(definition) : undefined
      if (external?.content instanceof Map || external?.flag()) {
        // `fnd secrets set` takes only the names of variables.
        grants.secretFiles[target] = (declaredName(definition) ?? source).replace(/\W/g, '_')
        grants.external.push(grants.secretFiles[target])
      } else if (file !== undefined) grants.files.push({ ...file, target, read_only: true })
      else {
        // The prefix avoids a clash with a variable of the service that has the secret's name.
        const name = `${fileSecretPrefix}${section}.${source}`
        grants.secretFiles[target] = name
        grants.secrets[name] = secretTextOf(definition) ?? ''
        grants.secretSources.push(...localFileOf(definition, target))
      }
    }
  }
  return grants
}

function localFileOf(definition: Value, target: string): Grants['secretSources'] {
  const source = definition.get('file')?.path()
  return source === undefined ? [] : [{ source, target }]
}

/** Undefined if the config must be stored as a secret. */
function configFileOf(definition: Value): Pick<FileField, 'source' | 'content'> | undefined {
  const { reading } = definition.origin.scope
  const [file, content] = [definition.get('file'), definition.get('content')]
  if (file === undefined)
    return content?.variables.length === 0 ? { content: content.text() } : undefined
  if (reading.disk.kindOf(file.path()) === 'missing')
    file.refuse(`names ${reading.shown(file.path())}, which does not exist`)
  return { source: file.path() }
}

function secretTextOf(definition: Value): string | undefined {
  const { reading, lookup } = definition.origin.scope
  const [file, variable] = [definition.get('file'), definition.get('environment')]
  if (variable !== undefined)
    return lookup(variable.text()) ?? variable.refuse('names a variable that is not set')
  if (file === undefined)
    return definition.get('content')?.text() ?? definition.refuse('needs file or environment')
  reading.secretPaths.add(file.path())
  return reading.readText(file.path(), file.where, exactText)
}

function exactText(bytes: Uint8Array): string {
  const text = strictTextOf(bytes, '')
  if (text !== undefined && !text.includes('\0')) return text
  throw new Error('a secret must be text in UTF-8; encode it, or list the file under configs')
}
