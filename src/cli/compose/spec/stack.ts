/** Combines Compose files into one stack, as `docker compose config` does. Pure. */
import { basename, dirname, join, resolve } from 'node:path'
import type { Variables } from '../../project/variables.ts'
import type { YamlFile } from '../../project/yaml-file.ts'
import type { Disk } from '../disk.ts'
import { type EnvText, parseEnvFiles } from './env-file.ts'
import type { Lookup } from './interpolate.ts'
import { asList, shortFor, withLongForms } from './long-forms.ts'
import { merge, settle } from './merge.ts'
import { parseYaml, valuesOf } from './parse.ts'
import { Reading } from './reading.ts'
import { type Scope, Value } from './value.ts'

export interface StackInput {
  readonly paths: readonly string[]
  readonly disk: Disk
  readonly env: Variables
  /** The files of `--env-file`, which replace `.env`. */
  readonly envFiles?: readonly EnvText[] | undefined
  readonly profiles?: readonly string[] | undefined
  readonly app?: string | undefined
}

export interface Stack {
  readonly name: string
  /** The name that the stack would have without `--app`. */
  readonly ownName: string
  /** The first file, as it was named. */
  readonly file: string
  readonly dir: string
  readonly root: Value
  readonly profiles: readonly string[]
  /** The services without a profile, and those of the active profiles. */
  readonly services: ReadonlyMap<string, Value>
  readonly reading: Reading
}

const includesMax = 64
const extendsDepthMax = 32
const servicesMax = 200

/** Throws `CliError` for invalid YAML. Other mistakes are refusals in `reading`. */
export function readStack({ paths: given, disk, env, envFiles, profiles, app }: StackInput): Stack {
  const reading = new Reading(disk)
  const paths = given.map(path => resolve(disk.cwd, path))
  const dir = dirname(paths[0] ?? '')
  const outer = new Map(Object.entries({ PWD: disk.cwd, ...env }))
  // A watched file is read again, but a pipe can be read only once.
  const named = envFiles?.map(one => {
    const path = resolve(disk.cwd, one.path)
    return disk.kindOf(path) === 'file' ? readEnvFile(reading, path) : one
  })
  const variables = withEnvFiles({ reading, dir, lookup: name => outer.get(name) }, named)
  const loader = new Loader()
  const own = variables('COMPOSE_PROJECT_NAME')
  const written = own || loader.nameIn(paths, { reading, dir, lookup: variables }) || basename(dir)
  const ownName = written.toLowerCase().replace(/^[^a-z\d]+|[^\w-]/g, '')
  const name = app ?? ownName
  if (name === '') reading.refusals.add('the app needs a name; set name in the file, or pass --app')
  const lookup: Lookup = one => (one === 'COMPOSE_PROJECT_NAME' ? name : variables(one))
  const root = loader.load(paths, { reading, dir, lookup })
  const active = profiles ?? (lookup('COMPOSE_PROFILES') ?? '').split(',').map(one => one.trim())
  return {
    name,
    ownName,
    file: given[0] ?? '',
    dir,
    root,
    reading,
    profiles: active.filter(Boolean),
    services: select(root, active, reading),
  }
}

function select(root: Value, active: readonly string[], reading: Reading): Map<string, Value> {
  const services = new Map<string, Value>()
  const unknown = new Set(active.filter(one => one !== '' && one !== '*'))
  for (const [name, service] of root.get('services')?.entries() ?? []) {
    const own = service.itemsOf('profiles').map(one => one.text())
    for (const one of own) unknown.delete(one)
    if (own.length === 0 || active.some(one => one === '*' || own.includes(one)))
      services.set(name, service)
    else reading.notes.add(`${name}: left out, because its profile ${own[0]} is not active`)
  }
  for (const one of unknown) reading.notes.add(`warning: no service has the profile ${one}`)
  return services
}

export function readEnvFile(reading: Reading, path: string, origin?: string): EnvText {
  reading.secretPaths.add(path)
  return { path: reading.shown(path), text: reading.readText(path, origin) ?? '' }
}

function withEnvFiles({ reading, dir, lookup }: Scope, named?: readonly EnvText[]): Lookup {
  const usual = join(dir, '.env')
  reading.inputs.add(usual)
  const files =
    named ?? (reading.disk.kindOf(usual) === 'file' ? [readEnvFile(reading, usual)] : [])
  const values = parseEnvFiles(files, lookup, reading)
  return name => lookup(name) ?? values.get(name)
}

/** Follows `include` and `extends`. */
class Loader {
  readonly #files = new Map<string, YamlFile>()
  readonly #values = new Map<Lookup, Map<string, Value>>()
  #includes = 0

  nameIn(paths: readonly string[], scope: Scope): string | undefined {
    const names = paths.map(path => valuesOf(this.#yaml(path, scope), scope, 'name').textOf('name'))
    return names.findLast(Boolean)
  }

  /** `from` is the entry of `include` that names the files. */
  load(paths: readonly string[], scope: Scope, from?: Value): Value {
    let all: Value | undefined
    for (const path of paths) {
      const root = this.#parse(path, scope, from)
      const own = mapServices(root, service => this.#extend(service, root, 0))
      for (const item of root.itemsOf('include')) {
        const included = this.#include(shortFor('path')(item))
        if (included !== undefined) all = merge(all, included)
      }
      all = settle(merge(all, own))
    }
    return all ?? new Value(null, { scope, place: '', key: '' })
  }

  #yaml(path: string, { reading }: Scope, from?: Value): YamlFile {
    const file =
      this.#files.get(path) ?? parseYaml(path, reading.readText(path, from?.where) ?? '', reading)
    this.#files.set(path, file)
    return file
  }

  #parse(path: string, scope: Scope, from?: Value): Value {
    const known = this.#values.get(scope.lookup) ?? new Map<string, Value>()
    const key = `${scope.dir}\0${path}`
    const root =
      known.get(key) ?? mapServices(valuesOf(this.#yaml(path, scope, from), scope), withLongForms)
    this.#values.set(scope.lookup, known.set(key, root))
    return root
  }

  #include(item: Value): Value | undefined {
    const pathsOf = (value?: Value) => value && Array.from(asList(value).items(), one => one.path())
    const paths = pathsOf(item.get('path')) ?? []
    if (paths[0] === undefined) return item.refuse('needs a path')
    this.#includes += 1
    if (this.#includes > includesMax)
      return item.refuse(`leads back to its own file, or to more than ${includesMax} files`)
    const dir = item.get('project_directory')?.path() ?? dirname(paths[0])
    const scope = { ...item.origin.scope, dir }
    const files = pathsOf(item.get('env_file'))?.map(one =>
      readEnvFile(scope.reading, one, item.where),
    )
    return this.load(paths, { ...scope, lookup: withEnvFiles(scope, files) }, item)
  }

  #extend(service: Value, root: Value, depth: number): Value {
    const link = service.get('extends')
    if (link === undefined) return service
    if (depth > extendsDepthMax)
      return link.refuse(`forms a cycle, or a chain of over ${extendsDepthMax} services`) ?? service
    const path = link.get('file')?.path()
    const home = path ? this.#parse(path, { ...link.origin.scope, dir: dirname(path) }, link) : root
    const name = link.textOf('service') ?? ''
    const base = home.get('services')?.entries().get(name)
    if (base === undefined) return link.refuse(`names the unknown service ${name}`) ?? service
    const inherited = settle(this.#extend(base, home, depth + 1), ['services', name])
    return service.with(merge(inherited, service.part(service.content), '/services/*').content)
  }
}

function mapServices(root: Value, change: (service: Value) => Value): Value {
  const services = root.get('services')
  if (services === undefined) return root
  const all = [...services.entries()]
  if (all.length > servicesMax) services.refuse(`has more than ${servicesMax} entries`)
  const changed = new Map(all.slice(0, servicesMax).map(([name, one]) => [name, change(one)]))
  return root.with(new Map([...root.entries(), ['services', services.with(changed)]]))
}
