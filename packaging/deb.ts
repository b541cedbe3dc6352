/** Builds the Debian package (deb(5)) without Debian's tools, so that any machine can release. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { gzipSync } from 'node:zlib'
import { pack } from 'tar-stream'
import { unitsFor } from '../src/cli/service/units.ts'
import { servicePaths } from '../src/config/service.ts'

interface File {
  readonly path: string
  readonly content: Buffer
  readonly mode: number
}

export interface DebOptions {
  readonly executable: string
  readonly version: string
  readonly architecture: 'amd64' | 'arm64'
}

/** The files of this folder that are shipped for Prometheus and Grafana. */
export const monitoringFiles = ['alerts.yml', 'grafana-dashboard.json']

const scripts = ['preinst', 'postinst', 'prerm', 'postrm']

function fileOf(path: string, content: Buffer | string, mode = 0o644): File {
  return { path, content: Buffer.from(content), mode }
}

export async function makeDeb({ executable, version, architecture }: DebOptions): Promise<Buffer> {
  const { packagedExecutable, packagedUnitDir } = servicePaths
  const own = (path: string): Buffer => readFileSync(join(import.meta.dir, path))
  const units = Object.entries(unitsFor(packagedExecutable))
  const data = [
    fileOf(packagedExecutable, readFileSync(executable), 0o755),
    ...units.map(([name, text]) => fileOf(`${packagedUnitDir}/${name}`, text)),
    ...monitoringFiles.map(name => fileOf(`/usr/share/fnd/${name}`, own(name))),
    fileOf('/usr/share/doc/fnd/copyright', own('../LICENSE')),
    fileOf('/usr/share/doc/fnd/changelog.gz', gzipSync(own('../CHANGELOG.md'), { level: 9 })),
  ]
  const kilobytes = Math.ceil(data.reduce((sum, { content }) => sum + content.length, 0) / 1024)
  const fields = `Version: ${version}\nArchitecture: ${architecture}\nInstalled-Size: ${kilobytes}\n`
  const sums = data.map(
    ({ path, content }) => `${Bun.CryptoHasher.hash('md5', content, 'hex')}  ${path.slice(1)}\n`,
  )
  const control = [
    fileOf('/control', `${own('debian/control')}`.replace('Description:', `${fields}$&`)),
    fileOf('/md5sums', sums.join('')),
    ...scripts.map(name => fileOf(`/${name}`, own(`debian/${name}`), 0o755)),
  ]
  return Buffer.concat([
    Buffer.from('!<arch>\n'),
    memberOf('debian-binary', Buffer.from('2.0\n')),
    memberOf('control.tar.gz', await tarballOf(control)),
    memberOf('data.tar.gz', await tarballOf(data)),
  ])
}

async function tarballOf(files: readonly File[]): Promise<Uint8Array> {
  const tar = pack()
  const bytes = buffer(tar)
  const owner = { uname: 'root', gname: 'root' }
  const dirs = files.flatMap(({ path }) =>
    [...path.matchAll(/\//g)].map(({ index }) => path.slice(0, index + 1)),
  )
  for (const dir of new Set(dirs)) {
    tar.entry({ ...owner, name: `.${dir}`, type: 'directory', mode: 0o755 })
  }
  for (const { path, content, mode } of files) tar.entry({ ...owner, name: `.${path}`, mode }, content)
  tar.finalize()
  return Bun.gzipSync(new Uint8Array(await bytes), { library: 'libdeflate' })
}

/** A member of an ar archive: name, time, uid, gid, mode and size, then content of even length. */
function memberOf(name: string, content: Uint8Array): Buffer {
  const ids = `${'0'.padEnd(12)}${'0'.padEnd(6)}${'0'.padEnd(6)}`
  const head = `${name.padEnd(16)}${ids}100644  ${String(content.length).padEnd(10)}\`\n`
  return Buffer.concat([Buffer.from(head), content, Buffer.alloc(content.length % 2, '\n')])
}
