import { expect, test } from 'bun:test'
import { readConfig } from '../../src/config/config.ts'
import { linesWithTrace, traceIn } from '../../src/http/trace-context.ts'
import { contextOf } from '../../src/tracing/spans.ts'

const ids = `${'ab'.repeat(16)}-${'cd'.repeat(8)}`

test.each([
  [`00-${ids}-01`, true],
  [`01-${ids}-00-more`, true],
  [`00-${ids}-01-more`, false],
  [`ff-${ids}-01`, false],
  [`00-${ids.toUpperCase()}-01`, false],
  [`00-${'0'.repeat(32)}-${'cd'.repeat(8)}-01`, false],
  [`00-${ids}-01, 00-${ids}-01`, false],
])('whether %s is continued', (traceparent, isValid) => {
  expect(contextOf({ traceparent }) !== undefined).toBe(isValid)
})

test('a new context replaces the old one, under the names that the call uses', () => {
  const old = 'fn-http-h-traceparent: a\r\nfn-http-h-tracestate: b\r\nx-traceparent: c\r\n'
  expect(traceIn(old)).toEqual({ traceparent: 'a', tracestate: 'b' })
  expect(linesWithTrace(`fn-intent: httprequest\r\n${old}`, { traceparent: 'n' })).toBe(
    'fn-intent: httprequest\r\nx-traceparent: c\r\nfn-http-h-traceparent: n\r\n',
  )
  expect(linesWithTrace('traceparent: a\r\n', { traceparent: 'n', tracestate: 's' })).toBe(
    'traceparent: n\r\ntracestate: s\r\n',
  )
})

function read(env: Record<string, string>) {
  const result = readConfig({}, { OTEL_EXPORTER_OTLP_ENDPOINT: 'http://localhost:4318/a/', ...env })
  return result.ok ? result.config.tracing : result.errors.join('\n')
}

test('the variables for traces come before the general ones', () => {
  expect(read({})).toMatchObject({
    url: 'http://localhost:4318/a/v1/traces',
    protocol: 'http/protobuf',
    sampler: { ratio: 1, isParentBased: true },
  })
  const env = {
    OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: 'http://localhost:1/own',
    OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc',
    OTEL_EXPORTER_OTLP_TRACES_PROTOCOL: 'http/json',
    OTEL_EXPORTER_OTLP_HEADERS: 'a=1, b=2',
    OTEL_EXPORTER_OTLP_TRACES_HEADERS: 'b=Basic%20eA==',
    OTEL_RESOURCE_ATTRIBUTES: 'service.name=x,zone=eu',
    OTEL_SERVICE_NAME: 'edge',
    OTEL_TRACES_SAMPLER: 'traceidratio',
    OTEL_TRACES_SAMPLER_ARG: '0.25',
  }
  expect(read(env)).toMatchObject({
    url: 'http://localhost:1/own',
    protocol: 'http/json',
    headers: { a: '1', b: 'Basic eA==' },
    resource: { 'service.name': 'edge', zone: 'eu' },
    sampler: { ratio: 0.25, isParentBased: false },
  })
})

test.each([
  { OTEL_SDK_DISABLED: 'TRUE' },
  { OTEL_TRACES_EXPORTER: 'none' },
  { OTEL_EXPORTER_OTLP_ENDPOINT: '' },
])('%j turns the export off, and its checks', env => {
  expect(read({ ...env, OTEL_EXPORTER_OTLP_PROTOCOL: 'grpc' })).toBeUndefined()
})

test.each([
  ['OTEL_EXPORTER_OTLP_PROTOCOL', 'grpc', 'use http/protobuf or http/json'],
  ['OTEL_EXPORTER_OTLP_ENDPOINT', 'me:secret@localhost:4318', 'not a URL'],
  ['OTEL_EXPORTER_OTLP_HEADERS', 'Authorization: secret', 'key=value'],
  ['OTEL_EXPORTER_OTLP_HEADERS', 'a=secret%0A', 'cannot carry'],
  ['OTEL_TRACES_SAMPLER', 'xray', 'not one of'],
])('%s=%s is refused', (name, value, text) => {
  const error = read({ [name]: value })
  expect(error).toStartWith(`${name}: `)
  expect(error).toContain(text)
  expect(error).not.toContain('secret')
})
