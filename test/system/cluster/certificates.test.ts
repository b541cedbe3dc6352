/** OpenSSL verifies the certificates of the cluster's CA. */
import { describe, expect, test } from 'bun:test'
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { openCa, tempDir } from '../../cluster/join/harness.ts'

describe('the cluster CA', () => {
  test('and its certificates pass the strict checks of OpenSSL', async () => {
    const dataDir = tempDir()
    await openCa(dataDir)
    const dir = join(dataDir, 'cluster')
    for (const purpose of ['sslserver', 'sslclient']) {
      const verify = ['verify', '-x509_strict', '-purpose', purpose, '-CAfile', `${dir}/ca.crt`]
      const { stdout, stderr } = spawnSync('openssl', [...verify, `${dir}/node.crt`], {
        encoding: 'utf8',
      })
      expect(stdout + stderr).toEndWith('node.crt: OK\n')
    }
  })
})
