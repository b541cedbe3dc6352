/**
 * Stand-ins for the official images that the recipes name, because tests pull nothing. They have
 * the real programs, and the paths and variables that those images document.
 */
import { readFileSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { $ } from 'bun'
import type { Daemon } from '../docker/daemon.ts'
import { generated } from '../services/generate.ts'

interface Image {
  /** Resolves to a directory whose subdirectory `root` has the image's files. */
  install(): Promise<string>
  readonly changes: readonly string[]
  /** A file of `fixtures`. */
  readonly entrypoint?: string
  readonly stopSignal?: string
}

const fixtures = join(import.meta.dir, 'fixtures')

/** Runs a script of `install` once on this machine, and returns the directory that it filled. */
export function install(name: string, argument = '', label = argument): Promise<string> {
  const read = (file: string) => readFileSync(join(import.meta.dir, `install/${file}.sh`), 'utf8')
  return generated(`${name}${label}`, `set -- ${argument}\n${read('debian')}${read(name)}`)
}

function postgres(version: string, volume: string, data: string): Image {
  return {
    install: () => install('postgres', version),
    changes: [`ENV PGDATA=${data}`, `VOLUME ${volume}`, 'EXPOSE 5432', 'CMD ["postgres"]'],
    entrypoint: '../../docker/fixtures/postgres-entrypoint.sh',
    stopSignal: 'SIGINT',
  }
}

function installPatroni(): Promise<string> {
  const path = join(import.meta.dir, '../../../examples/notes-replicated/db/Dockerfile')
  return install('patroni', /PACKAGES="(.*)"/.exec(readFileSync(path, 'utf8'))?.[1], '')
}

const images = {
  'debian:13-slim': { install: installPatroni, changes: ['CMD ["bash"]'] },
  'postgres:17': postgres('17', '/var/lib/postgresql/data', '/var/lib/postgresql/data'),
  'postgres:18': postgres('18', '/var/lib/postgresql', '/var/lib/postgresql/18/docker'),
  'python:3.13-slim': {
    install: () => install('django'),
    changes: ['ENV PIP_NO_INDEX=1', 'CMD ["python"]'],
  },
  ruby: {
    install: () => install('rails'),
    changes: ['ENV BUNDLE_APP_CONFIG=/usr/local/bundle', 'CMD ["irb"]'],
  },
  'mariadb:11.8': {
    install: () => install('mariadb'),
    changes: ['VOLUME /var/lib/mysql', 'EXPOSE 3306', 'CMD ["mariadbd"]'],
    entrypoint: 'mariadb-entrypoint.sh',
  },
  'mongo:8': {
    install: () => install('mongodb'),
    changes: ['VOLUME /data/db', 'EXPOSE 27017', 'CMD ["mongod", "--bind_ip_all"]'],
  },
  'wordpress:7': {
    install: () => install('wordpress'),
    changes: [
      'WORKDIR /var/www/html',
      'VOLUME /var/www/html',
      'EXPOSE 80',
      'CMD ["apache2", "-DFOREGROUND"]',
    ],
    entrypoint: 'wordpress-entrypoint.sh',
    stopSignal: 'SIGWINCH',
  },
  'php:8-fpm': {
    install: () => install('php'),
    changes: ['EXPOSE 9000', 'CMD ["php-fpm"]'],
    stopSignal: 'SIGQUIT',
  },
  'servers:1': { install: () => install('servers'), changes: ['EXPOSE 1883', 'CMD ["bash"]'] },
  'redis:8': {
    install: () => install('tools'),
    changes: ['CMD ["redis-server", "--protected-mode", "no"]'],
  },
} satisfies Record<string, Image>

export type ImageName = keyof typeof images

/** The arguments for `tar`, and the Dockerfile lines for `docker import`. */
export async function importArgumentsOf(name: ImageName) {
  const { install, changes, entrypoint }: Image = images[name]
  const files = ['-C', `${await install()}/root`, '.']
  const settings = ['ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin LANG=C.UTF-8', ...changes]
  if (entrypoint !== undefined) {
    const path = join(fixtures, entrypoint)
    files.push('-C', dirname(path), basename(path))
    settings.push(`ENTRYPOINT ["/${basename(path)}"]`)
  }
  return { files, settings }
}

export async function importImage({ host, docker }: Daemon, name: ImageName): Promise<void> {
  const { files, settings } = await importArgumentsOf(name)
  const { stopSignal }: Image = images[name]
  const flags = settings.flatMap(line => ['--change', line])
  await $`tar -c --numeric-owner ${files} | docker -H ${host} import ${flags} - ${name}`.quiet()
  if (stopSignal === undefined) return
  // Older daemons take no STOPSIGNAL in an import.
  const container = await docker.createContainer({ Image: name, StopSignal: stopSignal })
  await container.commit({ repo: name })
  await container.remove({ v: true })
}
