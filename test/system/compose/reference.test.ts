/** Compares the reader with `docker-compose config` from conda-forge. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import * as fc from 'fast-check'
import { localDisk } from '../../../src/cli/compose/disk.ts'
import { keyRows } from '../../../src/cli/compose/keys.ts'
import { fnRequest } from '../../../src/cli/project/request.ts'
import { read } from '../../cli/compose/read.ts'
import { seeded } from '../../seed.ts'
import { installCompose } from './docker-compose.ts'
import { environment, projects } from './generate.ts'

setDefaultTimeout(600_000)

const cwd = mkdtempSync(join(tmpdir(), 'fnd-compose-'))
const paths = ['compose.yaml', 'second.yaml']
let program: string
beforeAll(async () => {
  program = await installCompose()
  mkdirSync(join(cwd, 'sub'))
})
afterAll(() => rmSync(cwd, { recursive: true }))

interface Service {
  image: string
  environment?: Record<string, string | null>
  command?: string[]
  entrypoint?: string[]
  volumes?: { source: string; target: string; read_only?: boolean }[]
  ports?: { host_ip?: string; target: number; protocol: string }[]
  mem_limit?: string
  depends_on?: object
  healthcheck?: { test?: string[]; retries?: number }
}

const mountText = (one: { source?: string; target: string; read_only?: boolean }): string =>
  `${one.source}:${resolve(one.target)}${one.read_only ? ':ro' : ''}`

function ofCompose() {
  const command = [program, ...paths.flatMap(one => ['-f', one]), 'config', '--format', 'json']
  const { stdout, stderr, exitCode } = Bun.spawnSync(command, {
    cwd,
    env: { ...environment, HOME: cwd },
  })
  expect(exitCode, String(stderr)).toBe(0)
  // The output is a Compose file again, so its dollar signs are doubled.
  const { name, services } = JSON.parse(String(stdout).replaceAll('$$', '$'))
  const all = Object.entries<Service>(services).map(([key, one]) => {
    const [kind, ...words] = one.healthcheck?.test ?? []
    const set = Object.entries(one.environment ?? {}).filter(([, text]) => text !== null)
    const facts = {
      image: one.image,
      variables: Object.fromEntries(set),
      args: one.command ?? undefined,
      entrypoint: one.entrypoint ?? undefined,
      mounts: (one.volumes ?? []).map(mountText).sort(),
      isPublic: (one.ports ?? []).some(
        it => it.protocol === 'tcp' && (it.host_ip ?? '0.0.0.0') === '0.0.0.0',
      ),
      memory: one.mem_limit && Number(one.mem_limit) / 2 ** 20,
      after: one.depends_on && Object.keys(one.depends_on).join(),
      health: kind && (kind === 'CMD' ? words : ['/bin/sh', '-c', ...words]),
      retries: one.healthcheck?.retries,
    }
    return [key, facts]
  })
  return { name, services: Object.fromEntries(all) }
}

function ofReader() {
  const { project, refusals } = read({}, { paths, env: environment, disk: { ...localDisk(), cwd } })
  expect(refusals).toEqual([])
  const all = project.fns.map(fn => {
    const { fields } = fn
    // A synced mount is listed under both fields.
    const isSynced = (text: string) => fields.volume_options?.[text.split(':')[1] ?? '']?.sync
    const volumes = fields.named_volumes?.split(',').filter(one => !isSynced(one)) ?? []
    const facts = {
      image: fields.image,
      variables: { ...fnRequest(fn, {}, environment).config, ...fn.secrets },
      args: fields.args,
      entrypoint: fields.entrypoint_args,
      mounts: [...volumes, ...(fields.files ?? []).map(mountText)].sort(),
      isPublic: fields.port !== undefined,
      memory: fields.memory,
      after: fields.depends_on,
      health: fields.health_command,
      retries: fields.health_retries,
    }
    return [fn.name, facts]
  })
  return { name: project.name, services: Object.fromEntries(all) }
}

test('generated files mean what they mean to Compose', async () => {
  const property = fc.property(projects, files => {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text)
    expect(ofReader()).toEqual(ofCompose())
  })
  const plugins = [fc.defaultReporter({ includeErrorInReport: true })]
  // Shrinking would start the program thousands of times.
  await fc.assert(property, { ...seeded(40), endOnFailure: true, noDefaultPlugins: true, plugins })
})

interface Schema {
  $ref?: string
  properties?: Record<string, Schema>
  patternProperties?: Record<string, Schema>
  oneOf?: Schema[]
  items?: Schema
}

test('the table has exactly the keys of the schema that is in the program', () => {
  const bytes = readFileSync(program)
  const title = bytes.indexOf('"title": "Compose Specification"')
  const root = JSON.parse(
    bytes.toString('utf8', bytes.lastIndexOf('{', title), bytes.indexOf('\n}', title) + 2),
  )
  const own = [...keyRows.keys()].filter(key => !key.endsWith('x-fnd'))
  const keysOf = (schema: Schema, prefix: string): string[] => {
    if (!own.some(key => key.startsWith(prefix))) return []
    if (schema.$ref)
      return keysOf(
        schema.$ref
          .split('/')
          .slice(1)
          .reduce((at, key) => at[key], root),
        prefix,
      )
    const [, named] =
      Object.entries(schema.patternProperties ?? {}).find(([key]) => key !== '^x-') ?? []
    const children = Object.entries({ ...schema.properties, ...(named && { '*': named }) })
    return [
      ...children.flatMap(([key, one]) => [prefix + key, ...keysOf(one, `${prefix}${key}.`)]),
      ...[schema.oneOf ?? [], schema.items ?? []].flat().flatMap(one => keysOf(one, prefix)),
    ]
  }
  expect(own.sort()).toEqual([...new Set(keysOf(root, ''))].sort())
})
