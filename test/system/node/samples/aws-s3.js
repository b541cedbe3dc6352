import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { GetObjectCommand, PutObjectCommand, S3Client } from '@aws-sdk/client-s3'
import { Upload } from '@aws-sdk/lib-storage'
import { getSignedUrl } from '@aws-sdk/s3-request-presigner'
import { digest, failure, sample } from './support/observe.js'
import { serve, serveTruncated } from './support/servers.js'

const object = { Bucket: 'bucket', Key: 'a b/ä.txt' }
const credentials = { accessKeyId: 'id', secretAccessKey: 'secret' }

function clientOf(endpoint, options) {
  const fixed = { region: 'eu-west-1', defaultsMode: 'standard', forcePathStyle: true }
  return new S3Client({ ...fixed, endpoint, credentials, maxAttempts: 1, ...options })
}

async function download(url, options, sendOptions) {
  const { Body } = await clientOf(url, options).send(new GetObjectCommand(object), sendOptions)
  return Body.transformToString()
}

function serveUploads(bodies) {
  return serve(async (request, response) => {
    const body = await buffer(request)
    if (request.method === 'PUT') bodies.push(digest(body))
    response.setHeader('etag', '"1"').end('<Result><UploadId>1</UploadId></Result>')
  })
}

export default sample({
  presignedUrl: () =>
    getSignedUrl(clientOf('http://s3.test'), new GetObjectCommand(object), {
      signingDate: new Date(0),
    }).then(url => new URL(url).searchParams.get('X-Amz-Signature')),
  async streamWithChecksum() {
    const bodies = []
    const Body = Readable.from([Buffer.alloc(100_000, 'a'), Buffer.alloc(100_000, 'b')])
    const command = new PutObjectCommand({ ...object, Body, ContentLength: 200_000 })
    await clientOf(await serveUploads(bodies)).send(command)
    return bodies
  },
  async multipartUpload() {
    const bodies = []
    const params = { ...object, Body: Readable.from(Array(6).fill(Buffer.alloc(2 ** 20, 'a'))) }
    await new Upload({ client: clientOf(await serveUploads(bodies)), params }).done()
    return bodies.sort()
  },
  async wrongChecksum() {
    const url = await serve((_, response) => {
      response.setHeader('x-amz-checksum-crc32', 'AAAAAA==').end('content')
    })
    return failure(download(url), error => error.message.split(':')[0])
  },
  truncated: async () => failure(download(await serveTruncated())),
  async requestTimeout() {
    const requestHandler = { requestTimeout: 50, throwOnRequestTimeout: true }
    return failure(download(await serve(() => {}), { requestHandler }))
  },
  abort: async () =>
    failure(download(await serve(() => {}), {}, { abortSignal: AbortSignal.timeout(50) })),
  async retriesAfterReset() {
    const url = await serve(request => request.socket.destroy())
    return failure(download(url, { maxAttempts: 2 }), error => error.$metadata.attempts)
  },
})
