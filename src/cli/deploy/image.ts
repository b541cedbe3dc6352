/** Deploys a Docker image: the server pulls it, and the function is pinned to its digest. */
import { CliError } from '../../base/cli-error.ts'
import type { PullEvent } from '../../wire/images.ts'
import { findApp } from '../objects.ts'
import type { Session } from '../session.ts'
import { releaseCode } from './release.ts'
import type { Deployed, ReleaseOptions } from './types.ts'

/** What `fnd deploy --image --json` prints. */
export interface DeployedImage extends Deployed {
  readonly image: string
  /** The pinned digest; null with `--pull always`, which follows the tag. */
  readonly digest: string | null
}

export async function deployImage(
  session: Pick<Session, 'client' | 'terminal'>,
  image: string,
  options: ReleaseOptions,
): Promise<DeployedImage> {
  const { client } = session
  // An app that does not exist yet has no credentials; it is created with the function.
  const app = await findApp(client, options.app)
  const pin = await prepareImage(session, app?.id ?? '', image, options.pull)
  // `--pull always` follows the tag, so nothing is pinned.
  const digest = options.pull === 'always' ? null : pin
  return { ...(await releaseCode(client, { image, digest }, options)), image, digest }
}

/** Has the server pull the image. Returns its digest, or its id if it is in no registry. */
export async function prepareImage(
  session: Pick<Session, 'client' | 'terminal'>,
  appId: string,
  image: string,
  pull: string | undefined,
): Promise<string> {
  const { client, terminal } = session
  const response = await client.open('POST /fnd/v1/images/prepare', {
    body: { app_id: appId, image, pull },
  })
  if (!response.ok) throw await client.failure(response)
  for await (const progress of response.lines()) {
    if (progress.status === 'pulling') terminal.progress(`pulling ${image}: ${textOf(progress)}`)
    if (progress.status === 'failed') throw new CliError('failed', progress.message)
    if (progress.status === 'ready') {
      terminal.clearProgress()
      return progress.digest
    }
  }
  throw new CliError('failed', `${client.url} closed the connection while pulling ${image}`, {
    hint: 'run the deploy again',
  })
}

function textOf(progress: Extract<PullEvent, { status: 'pulling' }>): string {
  const { layers, layers_done: done, bytes, bytes_done: got } = progress
  const mb = (count: number) => (count / 1e6).toFixed(1)
  const size = got > bytes ? '' : ` of ${mb(bytes)}`
  return `${mb(got)}${size} MB, ${done} of ${layers} layers`
}
