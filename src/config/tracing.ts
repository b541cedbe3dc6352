/** OpenTelemetry's standard variables. Its exporter reads those for timeouts and TLS itself. */
import { type Reader, timerMsMax } from './reader.ts'
import { defaultOf, type VariableName } from './variables.ts'

type Pairs = Readonly<Record<string, string>>

export interface TracingConfig {
  /** The full URL that spans are posted to. */
  readonly url: string
  readonly protocol: 'http/protobuf' | 'http/json'
  readonly headers: Pairs
  readonly resource: Pairs
  /** The share of traces to record. If `isParentBased`, a caller's decision comes first. */
  readonly sampler: { readonly ratio: number; readonly isParentBased: boolean }
  readonly delayMs: number
  readonly queuedSpansMax: number
}

const exporterNames = (name: 'ENDPOINT' | 'PROTOCOL' | 'HEADERS') =>
  [`OTEL_EXPORTER_OTLP_TRACES_${name}`, `OTEL_EXPORTER_OTLP_${name}`] as const

/** Undefined if no spans are exported; the other variables are then not checked. */
export function readTracing(read: Reader): TracingConfig | undefined {
  if (read.text('OTEL_SDK_DISABLED').toLowerCase() === 'true') return undefined
  const exporters = read.list('OTEL_TRACES_EXPORTER').map(name => name.toLowerCase())
  if (exporters.includes('none')) return undefined
  const url = readUrl(read)
  if (url === undefined) return undefined
  if (exporters.length > 0 && !exporters.includes('otlp')) {
    read.errors.push(`OTEL_TRACES_EXPORTER: "${exporters}" is not one of otlp, none`)
  }
  const service = read.text('OTEL_SERVICE_NAME')
  const [ownHeaders, sharedHeaders] = exporterNames('HEADERS')
  return {
    url,
    protocol: readProtocol(read),
    headers: { ...readHeaders(read, sharedHeaders), ...readHeaders(read, ownHeaders) },
    resource: {
      ...readPairs(read, 'OTEL_RESOURCE_ATTRIBUTES'),
      ...(service !== '' && { 'service.name': service }),
    },
    sampler: readSampler(read),
    delayMs: read.count('OTEL_BSP_SCHEDULE_DELAY', { max: timerMsMax }),
    queuedSpansMax: read.count('OTEL_BSP_MAX_QUEUE_SIZE', { min: 1 }),
  }
}

/** The first of the variables that is set, and its value. */
function firstOf(read: Reader, names: readonly VariableName[]) {
  return names.map(name => ({ name, text: read.text(name, '') })).find(({ text }) => text !== '')
}

/** Errors do not repeat the value, which may hold a password. */
function readUrl(read: Reader): string | undefined {
  const names = exporterNames('ENDPOINT')
  const given = firstOf(read, names)
  if (given === undefined) return undefined
  const url = URL.parse(given.text)
  if (url === null || !/^https?:$/.test(url.protocol)) {
    read.errors.push(`${given.name}: the value is not a URL such as http://localhost:4318`)
    return undefined
  }
  if (given.name !== names[0]) url.pathname = url.pathname.replace(/\/*$/, '/v1/traces')
  return url.href
}

function readProtocol(read: Reader): TracingConfig['protocol'] {
  const given = firstOf(read, exporterNames('PROTOCOL'))
  const protocol = given?.text.toLowerCase() ?? defaultOf('OTEL_EXPORTER_OTLP_PROTOCOL')
  if (protocol === 'http/protobuf' || protocol === 'http/json') return protocol
  read.errors.push(
    `${given?.name}: fnd cannot export spans over "${protocol}"; use http/protobuf or http/json, ` +
      "with the collector's HTTP port (usually 4318)",
  )
  return 'http/protobuf'
}

function readPairs(read: Reader, name: VariableName): Pairs {
  try {
    return Object.fromEntries(
      read.list(name).map(pair => {
        const at = pair.indexOf('=')
        if (at < 1) throw new URIError()
        return [pair.slice(0, at), pair.slice(at + 1)].map(part => decodeURIComponent(part.trim()))
      }),
    )
  } catch (cause) {
    if (!(cause instanceof URIError)) throw cause
    read.errors.push(`${name}: write key=value pairs, separated by commas and percent-encoded`)
    return {}
  }
}

function readHeaders(read: Reader, name: VariableName): Pairs {
  const pairs = readPairs(read, name)
  const isValid = ([key, value]: [string, string]) =>
    /^[\w!#$%&'*+.^`|~-]+$/.test(key) && /^[\t -~]*$/.test(value)
  if (!Object.entries(pairs).every(isValid)) {
    read.errors.push(`${name}: a name or value has characters that an HTTP header cannot carry`)
  }
  return pairs
}

function readSampler(read: Reader): TracingConfig['sampler'] {
  const name = read.text('OTEL_TRACES_SAMPLER').toLowerCase()
  const [, parent, kind] = /^(parentbased_)?(always_on|always_off|traceidratio)$/.exec(name) ?? []
  if (kind === undefined) {
    read.errors.push(
      `OTEL_TRACES_SAMPLER: "${name}" is not one of always_on, always_off, traceidratio, ` +
        'with or without the prefix parentbased_',
    )
  }
  const fixed = kind === 'always_off' ? '0' : '1'
  const ratio = kind === 'traceidratio' ? read.text('OTEL_TRACES_SAMPLER_ARG') : fixed
  if (!(Number(ratio) >= 0 && Number(ratio) <= 1)) {
    read.errors.push(`OTEL_TRACES_SAMPLER_ARG: "${ratio}" is not a number from 0 to 1`)
  }
  return { ratio: Number(ratio), isParentBased: parent !== undefined }
}
