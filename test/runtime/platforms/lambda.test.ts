/** The events that Lambda handlers get, and what becomes of their results. */
import { describe, expect, test } from 'bun:test'
import { takesSqs } from '../../../src/runtime/platforms/lambda-sources.ts'
import { acceptedMs, callerOf, callId, queued, scheduled, viaTrigger } from '../calls.ts'

const json = { 'content-type': 'application/json' }
const echo = await callerOf({ handler: async (event: unknown) => ({ event }) })
const eventOf = async (...args: Parameters<typeof echo>) =>
  JSON.parse((await echo(...args)).text).event
const returning = (result: unknown) => callerOf({ handler: async () => result })

describe('an HTTP event', () => {
  const binary = Buffer.of(0x89, 0xff, 0, 0x41)

  test.each([
    [{ ...json, 'content-encoding': 'gzip' }, Buffer.from(Bun.gzipSync('[7]'))],
    [{ ...json, 'content-encoding': 'br' }, Buffer.from(';')],
    [{}, binary],
    [{ 'content-type': 'application/x-www-form-urlencoded' }, binary],
    [{ 'content-type': 'text/plain; charset=binary' }, binary],
    [{ 'content-type': 'image/svg' }, Buffer.from('<svg/>')],
  ])('has a body with %j in Base64', async (headers, body) => {
    expect(await eventOf(viaTrigger(headers), body)).toMatchObject({
      body: body.toString('base64'),
      isBase64Encoded: true,
    })
  })

  test.each([{}, json])('has text with %j unchanged', async headers => {
    const body = '\ufeff"Grüße"'
    expect(await eventOf(viaTrigger(headers), body)).toMatchObject({ body, isBase64Encoded: false })
  })

  test("has the gateway's own fields", async () => {
    const { requestContext, headers } = await eventOf(viaTrigger())
    expect(requestContext.domainPrefix).toBe('api')
    expect(requestContext.time).toMatch(/^\d\d\/[A-Z][a-z]{2}\/\d{4}(:\d\d){3} \+0000$/)
    expect(headers).toMatchObject({ 'x-forwarded-proto': 'https', 'x-forwarded-port': '443' })
  })

  test('is what a queued request and a schedule with a path give', async () => {
    const calls = [viaTrigger(queued), { ...scheduled, 'fnd-schedule-http': '1' }]
    for (const headers of calls) expect((await eventOf(headers)).rawPath).toBe('/')
  })
})

describe('the headers of a response', () => {
  const headersOf = async (fields: object) =>
    (await (await returning({ statusCode: 200, ...fields }))(viaTrigger())).headers

  test('leave out missing values', async () => {
    const headers = await headersOf({
      headers: { 'Content-Type': undefined, Origin: null, Count: 0 },
      multiValueHeaders: { Vary: [undefined, 'a'], Link: undefined },
      cookies: [undefined],
    })
    expect([...headers]).toEqual([
      ['content-type', 'text/plain;charset=UTF-8'],
      ['count', '0'],
      ['vary', 'a'],
    ])
  })

  test('are merged from all fields, without repeats', async () => {
    const headers = await headersOf({
      headers: { 'Set-Cookie': 'a=1', 'Content-Type': 'text/html', Vary: 'a, b' },
      multiValueHeaders: { 'set-cookie': ['b=2'], 'content-type': ['text/html'], vary: ['a', 'b'] },
      cookies: ['c=3'],
    })
    expect(headers.getSetCookie()).toEqual(['a=1', 'b=2', 'c=3'])
    expect(headers.get('content-type')).toBe('text/html')
    expect(headers.get('vary')).toBe('a, b')
  })
})

describe('a call by id', () => {
  test.each([
    ['application/json', '', {}],
    ['application/octet-stream', '', {}],
    ['application/json', '""', ''],
    ['application/json', 'null', null],
    ['application/json', '"[1]"', '[1]'],
    ['application/x-www-form-urlencoded', '{"a":1}', { a: 1 }],
    ['text/plain', '[1]', [1]],
    ['text/plain', '[draft]', '[draft]'],
  ])('with %s and the body %p has the event %j', async (type, body, event) => {
    expect(await eventOf({ 'content-type': type }, body)).toEqual(event)
    expect(await eventOf({ 'content-type': type, ...queued }, body)).toEqual(event)
  })

  test.each([
    ['Hello', '"Hello"'],
    ['7', '"7"'],
    [undefined, 'null'],
    ['{"a":1}', '{"a":1}'],
    [{ statusCode: 404 }, '{"statusCode":404}'],
  ])('returns %p as %s', async (result, text) => {
    expect(await (await returning(result))()).toMatchObject({ status: 200, text })
  })
})

describe('a schedule', () => {
  test('sends an EventBridge event', async () => {
    expect(await eventOf(scheduled)).toEqual({
      version: '0',
      id: callId,
      'detail-type': 'Scheduled Event',
      source: 'aws.events',
      account: '0',
      time: '2026-03-13T03:00:00Z',
      region: 'local',
      resources: ['arn:aws:events:local:0:rule/nightly'],
      detail: {},
    })
  })

  test('sends its own body instead', async () => {
    expect(await eventOf({ ...scheduled, ...json }, '{"days":7}')).toEqual({ days: 7 })
    expect(await eventOf(scheduled, 'weekly')).toBe('weekly')
    expect(await eventOf(scheduled, '[1]')).toBe('[1]')
  })
})

describe('an SQS handler', () => {
  const handler = async (event: { Records: unknown[] }) => event.Records

  test.each([
    ['async (event) => {\n  console.log("got", event);\n  run(event.Records);\n}', true],
    ['async ({ Records }, context) => run(Records)', true],
    ['function(e) {\n  const { Records: all } = e;\n  run(all, other.e);\n}', true],
    ['(event, context) => processPartialResponse(event, one, processor)', true],
    ['(event) => event.Records ? run(event.Records) : runOne(event)', false],
    ['(event) => run(event.Records ?? [{ ...event }])', false],
    ['({ Records, order }) => run(Records ?? [order])', false],
    ['(event) => client.send({ Records: [] })', false],
    ['(...args) => inner(...args)', false],
  ])('%j is one: %p', (code, isOne) => {
    expect(takesSqs(code, {})).toBe(isOne)
  })

  test('can be declared in the config', () => {
    expect(
      takesSqs(
        String(() => {}),
        { FND_LAMBDA_EVENT: 'sqs' },
      ),
    ).toBe(true)
    expect(takesSqs(String(handler), { FND_LAMBDA_EVENT: 'payload' })).toBe(false)
    expect(() => takesSqs(String(handler), { FND_LAMBDA_EVENT: 'sns' })).toThrow(
      'must be sqs or payload',
    )
  })

  test('gets a queued call as a message, unless it has records already', async () => {
    const call = await callerOf({ handler })
    for (const headers of [queued, viaTrigger(queued), scheduled]) {
      expect(JSON.parse((await call(headers, 'abc')).text)).toMatchObject([
        {
          messageId: callId,
          body: 'abc',
          md5OfBody: '900150983cd24fb0d6963f7d28e17f72',
          eventSource: 'aws:sqs',
          attributes: { ApproximateReceiveCount: '2', SentTimestamp: String(acceptedMs) },
        },
      ])
    }
    expect((await call(queued, '{"Records":[1]}')).text).toBe('[1]')
    expect((await call({}, 'abc')).text).toBe('null')
    expect((await call(queued, Buffer.of(0xff))).status).toBe(422)
  })

  test.each([
    [[], 200],
    [[{ itemIdentifier: callId }], 503],
  ])('with the failures %j responds %d', async (batchItemFailures, status) => {
    const env = { FND_LAMBDA_EVENT: 'sqs' }
    const call = await callerOf({ handler: async () => ({ batchItemFailures }) }, { env })
    expect((await call(queued, 'abc')).status).toBe(status)
  })
})
