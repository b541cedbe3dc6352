/**
 * Images that are shaped like the official nginx, node, postgres and rabbitmq ones, made from this
 * machine's programs. Each has busybox, and is imported as `like-<name>:1`. `httpd` is the
 * cheapest.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync, readlinkSync, realpathSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { PassThrough } from 'node:stream'
import type Docker from 'dockerode'
import { pack } from 'tar-stream'
import type { TarHeader } from '../../../src/base/streams/tar.ts'
import { followProgress } from './images.ts'

type Entry = TarHeader & { readonly content?: string | Buffer }

interface Recipe {
  readonly files: readonly Entry[]
  readonly changes: readonly string[]
  readonly stopSignal?: string
}

const users = { root: 0, nginx: 101, postgres: 999, node: 1001, rabbitmq: 998 }

const recipes = {
  /** Serves /www on `$PORT` as root, without an `EXPOSE`. */
  httpd: (): Recipe => ({
    files: [{ name: '/www/index.html', content: 'hello from httpd' }],
    changes: ['CMD exec httpd -f -p $PORT -h /www'],
  }),
  /** A base for Dockerfiles, with the runtime of these tests. */
  bun: (): Recipe => ({
    files: [
      { ...hostFile(process.execPath), name: '/usr/local/bin/bun' },
      ...librariesOf([process.execPath]).map(hostFile),
    ],
    changes: ['CMD ["bun"]'],
  }),
  nginx: (): Recipe => ({
    files: [
      ...withLibraries(['/usr/sbin/nginx']),
      fixture('nginx.conf', '/etc/nginx/nginx.conf'),
      fixture('nginx-entrypoint.sh', '/docker-entrypoint.sh'),
      { name: '/usr/share/nginx/html/index.html', content: 'hello from nginx' },
      directory('/var/lib/nginx'),
      { name: '/var/log/nginx/access.log', type: 'symlink', linkname: '/dev/stdout' },
      { name: '/var/log/nginx/error.log', type: 'symlink', linkname: '/dev/stderr' },
    ],
    changes: [
      'ENTRYPOINT ["/docker-entrypoint.sh"]',
      'CMD ["nginx", "-g", "daemon off;"]',
      'EXPOSE 80',
    ],
    stopSignal: 'SIGQUIT',
  }),
  /** Runs fixtures/node-server.js as the user `node`, who owns /app/data. */
  node: (): Recipe => {
    const node = realpathSync(Bun.which('node') ?? '/usr/bin/node')
    const owner = { uid: users.node, gid: users.node }
    return {
      files: [
        { ...hostFile(node), name: '/usr/local/bin/node' },
        ...librariesOf([node]).map(hostFile),
        { name: '/docker-entrypoint.sh', content: '#!/bin/sh\nexec "$@"\n' },
        fixture('node-server.js', '/app/server.js'),
        directory('/app/data', users.node, 0o750),
        { name: '/app/data/seed', content: 'from the image', mode: 0o600, ...owner },
        { name: '/app/data/hard', type: 'link', linkname: 'app/data/seed', mode: 0o600, ...owner },
        { name: '/app/data/soft', type: 'symlink', linkname: 'seed', ...owner },
      ],
      changes: [
        'ENTRYPOINT ["/docker-entrypoint.sh"]',
        'CMD ["node", "server.js"]',
        'WORKDIR /app',
        'USER node',
        'EXPOSE 3000',
      ],
    }
  },
  /** Needs POSTGRES_PASSWORD, and takes POSTGRES_USER and POSTGRES_DB. It has `psql`. */
  postgres: (): Recipe => {
    const version = readdirSync('/usr/lib/postgresql').sort().at(-1)
    const home = `/usr/lib/postgresql/${version}`
    const programs = [
      'bin/postgres',
      'bin/initdb',
      'bin/psql',
      'bin/pgbench',
      'lib/amcheck.so',
      'lib/plpgsql.so',
      'lib/dict_snowball.so',
    ]
    const shared = readdirSync(`/usr/share/postgresql/${version}`, {
      recursive: true,
      withFileTypes: true,
    })
      .filter(one => one.isFile() && !one.parentPath.includes('/man/'))
      .map(one => join(one.parentPath, one.name))
    return {
      files: [
        ...withLibraries(['/usr/bin/setpriv', ...programs.map(path => join(home, path))]),
        ...[...shared, '/usr/share/zoneinfo/UTC'].filter(existsSync).map(hostFile),
        fixture('postgres-entrypoint.sh', '/docker-entrypoint.sh'),
        directory('/var/lib/postgresql/data', users.postgres, 0o1777),
        directory('/var/run/postgresql', users.postgres, 0o3777),
      ],
      changes: [
        `ENV PATH=/usr/bin:/bin:${home}/bin PGDATA=/var/lib/postgresql/data`,
        'ENTRYPOINT ["/docker-entrypoint.sh"]',
        'CMD ["postgres"]',
        'VOLUME /var/lib/postgresql/data',
        'EXPOSE 5432',
      ],
      stopSignal: 'SIGINT',
    }
  },
  redis: (): Recipe => ({
    files: withLibraries(['/usr/bin/redis-server', '/usr/bin/redis-cli']),
    changes: ['CMD ["redis-server"]'],
  }),
  /** Takes the user `guest` from any address. */
  rabbitmq: (): Recipe => {
    const files = ['/usr/lib/erlang', '/usr/lib/rabbitmq'].flatMap(hostTree)
    const isBinary = ({ content }: Entry) => content?.slice(1, 4).toString() === 'ELF'
    const binaries = files.filter(one => isBinary(one) && !/\.[ao]$/.test(one.name))
    return {
      files: [
        ...files,
        ...librariesOf(binaries.map(({ name }) => name)).map(hostFile),
        { name: '/etc/rabbitmq/rabbitmq.conf', content: 'loopback_users = none\n' },
        directory('/var/lib/rabbitmq', users.rabbitmq),
        directory('/var/log/rabbitmq', users.rabbitmq),
      ],
      changes: [
        'ENV PATH=/usr/lib/rabbitmq/bin:/usr/lib/erlang/bin:/bin HOME=/var/lib/rabbitmq',
        'ENV RABBITMQ_LOGS=- LANG=C.UTF-8',
        'CMD ["rabbitmq-server"]',
        'USER rabbitmq',
        'VOLUME /var/lib/rabbitmq',
        'EXPOSE 5672',
      ],
    }
  },
}

export type ServiceImageName = keyof typeof recipes

export async function makeServiceImages(
  docker: Docker,
  names: readonly ServiceImageName[],
): Promise<void> {
  for (const name of names) await makeServiceImage(docker, name, `like-${name}:1`)
}

/** The files of an image as a tar, and the settings with which to import it. */
export function serviceImageOf(
  base: ServiceImageName,
  files: Readonly<Record<string, string>> = {},
) {
  const recipe = recipes[base]()
  const added = Object.entries(files).map(([name, content]) => ({ name, content }))
  const entries: Entry[] = [...commonFiles(), ...recipe.files, ...added]
  const tar = pack()
  const seen = new Set(['/'])
  const add = ({ content = '', ...header }: Entry): void => {
    if (!seen.has(dirname(header.name))) add(directory(dirname(header.name)))
    seen.add(header.name)
    tar.entry({ mode: 0o755, mtime: new Date(0), ...header, name: header.name.slice(1) }, content)
  }
  for (const entry of new Map(entries.map(one => [one.name, one])).values()) add(entry)
  tar.finalize()
  return { ...recipe, tar: tar.pipe(new PassThrough()) }
}

/** Imports a variant with further Dockerfile lines, and further executable files by their path. */
export async function makeServiceImage(
  docker: Docker,
  base: ServiceImageName,
  repo: string,
  changes: readonly string[] = [],
  files: Readonly<Record<string, string>> = {},
): Promise<void> {
  const recipe = serviceImageOf(base, files)
  const options = { repo, changes: [...recipe.changes, ...changes] }
  await followProgress(docker, await docker.importImage(recipe.tar, options as object))
  if (recipe.stopSignal === undefined) return
  // Older daemons take no STOPSIGNAL in an import.
  const container = await docker.createContainer({ Image: repo, StopSignal: recipe.stopSignal })
  await container.commit({ repo })
  await container.remove({ v: true })
}

function commonFiles(): Entry[] {
  const busybox = Bun.which('busybox') ?? '/bin/busybox'
  const applets = execFileSync(busybox, ['--list'], { encoding: 'utf8' }).trim().split('\n')
  const table = (line: (name: string, id: number) => string) =>
    Object.entries(users)
      .map(([name, id]) => `${line(name, id)}\n`)
      .join('')
  return [
    directory('/tmp', 0, 0o1777),
    directory('/run'),
    { name: '/etc/passwd', content: table((name, id) => `${name}:x:${id}:${id}::/tmp:/bin/sh`) },
    { name: '/etc/group', content: table((name, id) => `${name}:x:${id}:`) },
    { ...hostFile(busybox), name: '/bin/busybox' },
    ...applets
      .filter(name => name !== 'busybox')
      .map((name): Entry => ({ name: `/bin/${name}`, type: 'symlink', linkname: 'busybox' })),
  ]
}

function directory(name: string, uid = 0, mode = 0o755): Entry {
  return { name, type: 'directory', uid, gid: uid, mode }
}

function hostFile(name: string): Entry {
  return { name, content: readFileSync(name) }
}

function hostTree(dir: string): Entry[] {
  return readdirSync(dir, { recursive: true, withFileTypes: true }).flatMap((one): Entry[] => {
    const name = join(one.parentPath, one.name)
    if (one.isSymbolicLink()) return [{ name, type: 'symlink', linkname: readlinkSync(name) }]
    return one.isFile() ? [hostFile(name)] : []
  })
}

function fixture(source: string, name: string): Entry {
  return { ...hostFile(join(import.meta.dir, 'fixtures', source)), name }
}

function withLibraries(programs: readonly string[]): Entry[] {
  return [...programs, ...librariesOf(programs)].map(hostFile)
}

function librariesOf(programs: readonly string[]): string[] {
  const text = execFileSync('ldd', programs, { encoding: 'utf8' })
  return [...new Set(text.match(/\/\S+(?= \(0x)/g))]
}
