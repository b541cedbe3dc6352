/** Negotiates the version of the Engine API with a Docker daemon. */
import type { IncomingMessage } from 'node:http'
import type Docker from 'dockerode'

/** The newest API version that fnd was tested with. */
const newestKnown = '1.51'

/** Pings the daemon. Returns the path prefix, such as `v1.41`; undefined if it reports none. */
export async function negotiate(
  clientAt: (version: string | undefined) => Docker,
): Promise<string | undefined> {
  const offered = String((await ping(clientAt(undefined))).headers['api-version'])
  if (!/^\d+\.\d+$/.test(offered)) return undefined
  if (!isUnknown(offered)) return `v${offered}`
  const { MinAPIVersion: oldest = newestKnown } = await clientAt(`v${offered}`).version()
  return `v${isUnknown(oldest) ? oldest : newestKnown}`
}

function isUnknown(version: string): boolean {
  return version.localeCompare(newestKnown, 'en', { numeric: true }) > 0
}

/** Sends the request itself, because dockerode's `ping` hides the response headers. */
function ping(docker: Docker): Promise<IncomingMessage> {
  const request = { path: '/_ping', method: 'GET', isStream: true, statusCodes: { 200: true } }
  return new Promise((resolve, reject) => {
    docker.modem.dial(request, (cause, result) => {
      if (cause) return reject(cause)
      const response = result as IncomingMessage
      response
        .on('error', reject)
        .on('end', () => resolve(response))
        .resume()
    })
  })
}
