import { describe, expect, test } from 'bun:test'
import { createPublicKey, generateKeyPairSync, X509Certificate } from 'node:crypto'
import { readdirSync, readFileSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { StartError } from '../../../src/base/errors.ts'
import { removeClusterFiles, writeClusterFiles } from '../../../src/cluster/join/ca.ts'
import { mintToken, parseToken, validateJoinToken } from '../../../src/cluster/join/token.ts'
import { isSignedAndValid, peerNameOf } from '../../../src/cluster/link/identity.ts'
import { until } from '../../until.ts'
import { createFirstCa, openCa, tempDir } from './harness.ts'

const dayMs = 24 * 60 * 60 * 1000

describe('the cluster CA', () => {
  test('is stored in owner-only files, with no other files left', async () => {
    const dataDir = tempDir()
    await openCa(dataDir)
    const dir = join(dataDir, 'cluster')
    expect(readdirSync(dir).sort()).toEqual(['ca.crt', 'ca.key', 'node.crt', 'node.key'])
    for (const name of readdirSync(dir)) {
      expect(statSync(join(dir, name)).mode & 0o777).toBe(0o600)
    }
    expect(statSync(dir).mode & 0o777).toBe(0o700)
  })

  test('and the node certificate are unchanged after a restart', async () => {
    const dataDir = tempDir()
    const first = await openCa(dataDir)
    const second = await openCa(dataDir, { isFirst: false })
    expect(second.credentials).toEqual(first.credentials)
    expect(second.pair).toEqual(first.pair)
  })

  test('is completed after a crash during the first start', async () => {
    for (const part of ['ca.crt', 'ca.key', 'node.crt', 'node.key']) {
      const dataDir = tempDir()
      await openCa(dataDir)
      const dir = join(dataDir, 'cluster')
      for (const name of readdirSync(dir)) if (name !== part) rmSync(join(dir, name))
      const { pair, credentials } = await openCa(dataDir)
      const caCertificate = new X509Certificate(pair.certificate)
      const certificate = new X509Certificate(credentials.certificate ?? '')
      expect(isSignedAndValid(certificate, caCertificate, Date.now())).toBe(true)
      expect((await openCa(dataDir)).credentials).toEqual(credentials)
    }
  })

  test('issues certificates valid for 90 days, and backdated by a day', async () => {
    const ca = await createFirstCa()
    const certificate = new X509Certificate(ca.credentials.certificate ?? '')
    const caCertificate = new X509Certificate(ca.pair.certificate)
    const isValidAt = (days: number) =>
      isSignedAndValid(certificate, caCertificate, Date.now() + days * dayMs)
    expect([-1.01, -0.99, 0, 89.9, 90.1].map(isValidAt)).toEqual([false, true, true, true, false])
    expect(peerNameOf(certificate)).toEqual({ clusterId: 'test', nodeId: 1 })
  })

  test('is refused at startup if it is missing or from another cluster', async () => {
    const dataDir = tempDir()
    await openCa(dataDir)
    await expect(openCa(dataDir, { clusterId: 'other' })).rejects.toThrow(
      'of a different cluster than other',
    )
    await removeClusterFiles(dataDir)
    const opening = openCa(dataDir, { isFirst: false })
    await expect(opening).rejects.toThrow(StartError)
    await expect(opening).rejects.toThrow('join again')
  })

  test('is refused at startup if its two files do not match', async () => {
    const dataDir = tempDir()
    await openCa(dataDir)
    const other = await createFirstCa()
    await writeClusterFiles(dataDir, { authorityKey: other.pair.key })
    await expect(openCa(dataDir)).rejects.toThrow('do not match')
  })

  test('signs only P-256 keys', async () => {
    const ca = await createFirstCa()
    const { publicKey } = generateKeyPairSync('ec', { namedCurve: 'P-384' })
    const pem = publicKey.export({ type: 'spki', format: 'pem' }) as string
    expect(() => ca.issue(2, pem)).toThrow('P-256')
  })
})

test.each(['ca.key', 'ca.crt'])('a cut %s is refused with a remedy', async name => {
  const dataDir = tempDir()
  await openCa(dataDir)
  truncateSync(join(dataDir, 'cluster', name), 100)
  await expect(openCa(dataDir, { isFirst: false })).rejects.toThrow(/damaged. Copy both/)
  await expect(openCa(dataDir)).rejects.toThrow(/ca.crt and ca.key .*damaged.*delete both/)
  for (const file of ['ca.key', 'ca.crt']) rmSync(join(dataDir, 'cluster', file))
  await openCa(dataDir)
})

describe('a node certificate is renewed', () => {
  const fresh = async (change: (dir: string, dataDir: string) => void | Promise<void>) => {
    const dataDir = tempDir()
    const before = await openCa(dataDir)
    await change(join(dataDir, 'cluster'), dataDir)
    const after = await openCa(dataDir, { isFirst: false })
    expect(after.pair).toEqual(before.pair)
    expect(after.credentials.certificate).not.toBe(before.credentials.certificate)
    const certificate = new X509Certificate(after.credentials.certificate ?? '')
    const key = createPublicKey(after.credentials.key ?? '')
    expect(certificate.publicKey.equals(key)).toBe(true)
    expect(
      isSignedAndValid(certificate, new X509Certificate(after.pair.certificate), Date.now()),
    ).toBe(true)
  }

  test('when a crash left only one of its files', () => fresh(dir => rmSync(`${dir}/node.key`)))

  test.each(['node.key', 'node.crt'])('when %s is cut', name =>
    fresh(dir => truncateSync(join(dir, name), 100)),
  )

  test('when a crash left files from two renewals', async () => {
    const other = await createFirstCa()
    await fresh((_dir, dataDir) => writeClusterFiles(dataDir, { key: other.credentials.key ?? '' }))
  })

  test('when it belongs to another node', () =>
    fresh(async (_dir, dataDir) => {
      await openCa(dataDir, { nodeId: 7 })
    }))

  test('when it has expired', () =>
    fresh(async (dir, dataDir) => {
      rmSync(`${dir}/node.crt`)
      await openCa(dataDir, { lifetimeMs: -1000 }).then(ca => ca.stop())
    }))

  test('at two thirds of its lifetime, and saved before it is used', async () => {
    const dataDir = tempDir()
    let nowMs = Date.now()
    const ca = await openCa(dataDir, { lifetimeMs: 3000, wallMs: () => nowMs })
    const before = ca.credentials
    const renewed: unknown[] = []
    const errors: unknown[] = []
    ca.scheduleRenewal(
      async credentials => {
        const text = readFileSync(join(dataDir, 'cluster', 'node.crt'), 'utf8')
        expect(text).toBe(credentials.certificate ?? '')
        renewed.push(credentials)
      },
      error => errors.push(error),
    )
    await Bun.sleep(250)
    expect(renewed).toEqual([])
    nowMs += 2001
    await until(() => renewed.length === 1)
    ca.stop()
    expect(ca.credentials).not.toEqual(before)
    expect(errors).toEqual([])
  })

  test('a failed renewal is reported and retried', async () => {
    const dataDir = tempDir()
    let nowMs = Date.now()
    const ca = await openCa(dataDir, { lifetimeMs: 1500, wallMs: () => nowMs })
    const dir = join(dataDir, 'cluster')
    rmSync(dir, { recursive: true })
    writeFileSync(dir, 'in the way')
    nowMs += 1400
    const errors: unknown[] = []
    let renewals = 0
    ca.scheduleRenewal(
      async () => {
        renewals++
      },
      error => errors.push(error),
    )
    await until(() => errors.length > 1)
    rmSync(dir)
    await until(() => renewals > 0)
    ca.stop()
  })
})

describe('a join token', () => {
  test('is valid for its own cluster until it expires', async () => {
    const ca = await createFirstCa()
    const other = await createFirstCa()
    const token = mintToken(ca.pair, 1_000_500)
    expect(parseToken(token)?.expiresMs).toBe(1_001_000)
    expect(validateJoinToken(ca.pair, token, 1_000_999)).toBeUndefined()
    expect(validateJoinToken(ca.pair, ` ${token}\n`, 0)).toBeUndefined()
    expect(validateJoinToken(ca.pair, token, 1_001_000)).toContain('expired at 1970-01-01T00:16:41')
    expect(validateJoinToken(other.pair, token, 0)).toContain('belongs to a different cluster')
  })

  test('is invalid if any character is changed', async () => {
    const ca = await createFirstCa()
    const token = mintToken(ca.pair, Date.now() + dayMs)
    for (let at = 0; at < token.length - 1; at++) {
      const character = token[at] === 'x' ? 'y' : 'x'
      const changed = token.slice(0, at) + character + token.slice(at + 1)
      expect(validateJoinToken(ca.pair, changed, Date.now())).toBeString()
    }
    expect(validateJoinToken(ca.pair, '', Date.now())).toContain('not a join token')
    expect(validateJoinToken(ca.pair, token.slice(0, -1), Date.now())).toBeString()
  })

  test('signed by another key with the same name is refused', async () => {
    const [ca, other] = [await createFirstCa(), await createFirstCa()]
    const forged = { certificate: ca.pair.certificate, key: other.pair.key }
    const token = mintToken(forged, Date.now() + dayMs)
    expect(validateJoinToken(ca.pair, token, Date.now())).toContain('was altered')
  })
})
