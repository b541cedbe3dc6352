/** Runs Docker credential helpers, which fetch registry secrets from an external store. */
import {
  addressOf,
  type Credential,
  helperCredential,
} from '../../../model/images/registry-auth.ts'

/** Long enough for a remote service; a helper that prompts a person must not block calls. */
const helperTimeoutMs = 10_000
const outputBytesMax = 64 * 1024

/**
 * Gets the credential of `host` from `docker-credential-<name>`. Undefined if the helper has none,
 * is missing, fails or times out. `onFailure` gets the reason, never the helper's output.
 */
export async function runCredentialHelper(
  name: string,
  host: string,
  onFailure: (reason: string) => void,
): Promise<Credential | undefined> {
  // The name must not contain a path.
  const program = /^[\w.-]+$/.test(name) ? Bun.which(`docker-credential-${name}`) : null
  if (program === null) {
    onFailure(`docker-credential-${name} was not found in PATH`)
    return undefined
  }
  const child = Bun.spawn([program, 'get'], {
    stdin: Buffer.from(addressOf(host)),
    stdout: 'pipe',
    stderr: 'ignore',
    timeout: helperTimeoutMs,
    maxBuffer: outputBytesMax,
  })
  const [output, code] = await Promise.all([new Response(child.stdout).text(), child.exited])
  if (code === 0) return helperCredential(output)
  // The helper protocol reports with this text that there is no credential for the host.
  if (/credentials not found/i.test(output)) return undefined
  onFailure(
    child.signalCode === null ? `exited with code ${code}` : `killed by ${child.signalCode}`,
  )
  return undefined
}
