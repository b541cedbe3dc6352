import { expect, test } from 'bun:test'
import { bucketFrom } from '../../src/config/client/bucket.ts'
import { emptyReport } from '../../src/model/offsite.ts'
import { locateBucket } from '../../src/offsite/bucket/address.ts'
import { signedHeaders } from '../../src/offsite/bucket/signature.ts'
import { offsiteWarnings } from '../../src/offsite/warnings.ts'

const env = { AWS_ACCESS_KEY_ID: 'id', AWS_SECRET_ACCESS_KEY: 'secret', AWS_REGION: 'eu-west-1' }
const locate = (url: string, endpoint?: string) => locateBucket(bucketFrom(env, url, endpoint))

test.each([
  ['s3://b', undefined, 'https://b.s3.eu-west-1.amazonaws.com', ''],
  ['s3://b.c/p/', undefined, 'https://s3.eu-west-1.amazonaws.com/b.c', 'p/'],
  ['s3://b//p/q', 'http://127.0.0.1:9000/', 'http://127.0.0.1:9000/b', 'p/q/'],
  ['s3://b/p', 'https://{bucket}.example.com', 'https://b.example.com', 'p/'],
])('%s at %s is below %s', (url, endpoint, base, prefix) => {
  expect(locate(url, endpoint)).toEqual({ base, prefix })
})

test('a malformed address is refused', () => {
  for (const url of ['b/p', 's3://', 's3://b/../c', 's3://id:secret@b']) {
    expect(() => locate(url)).toThrow('s3://bucket/prefix')
  }
  for (const endpoint of ['', '127.0.0.1:9000', 'http://id:secret@127.0.0.1']) {
    expect(() => locate('s3://b', endpoint)).toThrow('endpoint')
  }
})

test("the signature matches the example of a list in Amazon's documentation", () => {
  const url = new URL('https://examplebucket.s3.amazonaws.com/?max-keys=2&prefix=J')
  const secretAccessKey = 'wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY'
  const signer = { accessKeyId: 'id', secretAccessKey, region: 'us-east-1' }
  const { authorization } = signedHeaders({ method: 'GET', url }, signer, Date.UTC(2013, 4, 24))
  expect(authorization).toEndWith(
    '34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7',
  )
})

test('a backup is overdue after three intervals, also if there never was one', () => {
  const settings = { url: '', endpoint: '', region: '', everyMs: 600_000, clusterId: 'c', setMs: 0 }
  const codesAt = (minutes: number, savedMs: number) => {
    const row = { sealed: '', settings, report: { ...emptyReport, savedMs } }
    const facts = { clusterId: 'c', isPaused: false, nowMs: minutes * 60_000 }
    return offsiteWarnings(row, facts).map(({ code }) => code)
  }
  expect([codesAt(29, 0), codesAt(39, 600_000)]).toEqual([[], []])
  expect([...codesAt(31, 0), ...codesAt(41, 600_000)]).toEqual([
    'offsite-overdue',
    'offsite-overdue',
  ])
})
