/** What the responses of different stores mean. */
import { expect, test } from 'bun:test'
import { bucketFrom } from '../../src/config/client/bucket.ts'
import { probeBucket } from '../../src/offsite/bucket/ownership.ts'
import { Repository } from '../../src/offsite/bucket/repository.ts'
import { S3Bucket } from '../../src/offsite/bucket/s3.ts'

/** `respond` may respond in the place of a plain store. */
async function probe(respond: (request: Request) => Response | false) {
  const objects = new Map<string, ArrayBuffer>()
  await using server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    async fetch(request) {
      const special = respond(request)
      if (special) return special
      const key = new URL(request.url).pathname.slice('/b/'.length)
      if (request.method === 'PUT') objects.set(key, await request.arrayBuffer())
      if (key !== '') return new Response(request.method === 'GET' ? objects.get(key) : null)
      const entries = [...objects.keys()].map(name => `<Contents><Key>${name}</Key></Contents>`)
      return new Response(`<ListBucketResult>${entries.join('')}</ListBucketResult>`)
    },
  })
  const login = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'secret' }
  const bucket = new S3Bucket(bucketFrom(login, 's3://b', server.url.origin))
  return await probeBucket(new Repository(bucket, 'ab'.repeat(32)))
}

function refusing(method: string, status: number, code: string, message: string) {
  const body = `<Error><Code>${code}</Code><Message>${message}</Message></Error>`
  return (request: Request) => request.method === method && new Response(body, { status })
}

test.each([
  [403, 'AccessDenied', 'Bucket size quota is reached'],
  [403, 'AccessDenied', 'Cannot upload files, storage cap exceeded'],
  [400, 'XMinioAdminBucketQuotaExceeded', ''],
  [507, 'XMinioStorageFull', ''],
  [500, 'InternalError', 'no space left on device'],
])('%d %s "%s" is a full bucket', async (status, code, message) => {
  const probing = probe(refusing('PUT', status, code, message))
  await expect(probing).rejects.toThrow('the bucket is full')
})

test.each([
  [403, 'ObjectLockedByBucketPolicy', ''],
  [403, 'RetentionPolicyNotMet', ''],
  [403, 'AccessDenied', 'Access Denied because object protected by object lock.'],
  [400, 'InvalidRequest', 'Object is WORM protected'],
])('%d %s "%s" is a lock', async (status, code, message) => {
  const traits = await probe(refusing('DELETE', status, code, message))
  expect(traits).toEqual({ isLocked: true, keepsVersions: false })
})

test.each(['PUT', 'DELETE'])('a missing right to %s is neither', async method => {
  const probing = probe(refusing(method, 403, 'AccessDenied', 'The request was blocked fully'))
  await expect(probing).rejects.toThrow('check the credentials')
})

test('a cap on downloads is named as such', async () => {
  const message = 'Cannot download file, download bandwidth or transaction (Class B) cap exceeded.'
  const probing = probe(refusing('GET', 403, 'AccessDenied', message))
  await expect(probing).rejects.toThrow('the daily cap on downloads or requests is reached')
})

test('denied access means that an object is missing only if the list lacks it', async () => {
  const denied = () => new Response('<Code>AccessDenied</Code>', { status: 403 })
  const list = '<ListBucketResult><Contents><Key>present</Key></Contents></ListBucketResult>'
  await using server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: ({ url }) => (url.includes('list-type') ? new Response(list) : denied()),
  })
  const login = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'secret' }
  const bucket = new S3Bucket(bucketFrom(login, 's3://b', server.url.origin))
  expect(await bucket.get('absent')).toBeUndefined()
  await expect(bucket.get('present')).rejects.toThrow('check the credentials')
})

const marker = (version: string) => (request: Request) => {
  const headers = { 'x-amz-delete-marker': 'true', 'x-amz-version-id': version }
  return request.method === 'DELETE' && new Response(null, { status: 204, headers })
}
const versioning = (body: string, status = 200) => {
  return (request: Request) => request.url.includes('versioning') && new Response(body, { status })
}

test.each([
  ['a delete marker', marker('v1'), true],
  ['the marker of suspended versioning', marker('null'), false],
  ['the status Enabled', versioning('<Status>Enabled</Status>'), true],
  ['the status Suspended', versioning('<Status>Suspended</Status>'), false],
  ['a store without the request', versioning('', 501), false],
])('versions are noticed or not by %s', async (_, respond, keepsVersions) => {
  expect(await probe(respond)).toEqual({ isLocked: false, keepsVersions })
})
