/** The variables with which S3 tools find a store. Only commands read them, never a server. */
import { CliError } from '../../base/cli-error.ts'
import type { BucketAddress, BucketCredentials } from '../../model/offsite.ts'
import type { Env } from '../reader.ts'

export function bucketFrom(
  env: Env,
  url: string,
  endpoint: string | undefined,
): BucketAddress & BucketCredentials {
  const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = env
  if (!accessKeyId || !secretAccessKey) {
    throw new CliError('usage', "the bucket's credentials are missing", {
      hint: 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; sudo passes them on with --preserve-env=AWS_ACCESS_KEY_ID,AWS_SECRET_ACCESS_KEY,AWS_REGION',
    })
  }
  // An unset variable in a script must not send the requests to Amazon instead.
  if (endpoint === '') throw new CliError('usage', '--endpoint is empty')
  return {
    url,
    endpoint: endpoint ?? (env.AWS_ENDPOINT_URL_S3 || env.AWS_ENDPOINT_URL || ''),
    region: env.AWS_REGION || env.AWS_DEFAULT_REGION || 'us-east-1',
    accessKeyId,
    secretAccessKey,
    sessionToken: env.AWS_SESSION_TOKEN || undefined,
  }
}
