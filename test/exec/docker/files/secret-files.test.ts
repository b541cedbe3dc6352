/** A secret that a container gets as a file reaches neither its variables nor other users. */
import { expect, test } from 'bun:test'
import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ContainerFiles, fileBindsOf } from '../../../../src/exec/docker/files/container-files.ts'
import type { StartSpec } from '../../../../src/exec/driver.ts'
import { moveSecretsToFiles } from '../../../../src/exec/start/files.ts'

const given = {
  image: 'db:1',
  isService: true,
  service: { secretFiles: { '/run/secrets/db': 'PASSWORD' } },
  secrets: [{ name: 'PASSWORD' }],
  env: { PASSWORD: 'correct horse', MODE: 'live' },
} as unknown as StartSpec

test('a secret file is no variable', async () => {
  const spec = await moveSecretsToFiles.run(given, {} as never)
  expect(spec.env).toEqual({ MODE: 'live' })
  expect(spec.secretFiles).toEqual([{ target: '/run/secrets/db', value: 'correct horse' }])
})

test("the machine's other users cannot reach a secret file", async () => {
  const dataDir = mkdtempSync(join(tmpdir(), 'fnd-secret-files-'))
  const files = new ContainerFiles(dataDir, reportError)
  // A strict umask would hide a missing mode.
  const umask = process.umask(0o022)
  try {
    const spec = await moveSecretsToFiles.run(given, {} as never)
    await files.create('one', spec, { uid: 0, gid: 0 })
    const [{ source = '' } = {}] = fileBindsOf(files.roots, 'one', spec)
    expect(readFileSync(source, 'utf8')).toBe('correct horse')
    expect(source).toStartWith(`${files.roots.secrets}/`)
    expect(statSync(files.roots.secrets).mode & 0o077).toBe(0)
  } finally {
    process.umask(umask)
    await files.remove('one')
    await files.close()
    rmSync(dataDir, { recursive: true })
  }
})
