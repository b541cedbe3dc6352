/** Random Compose projects, with the forms in which two readers are most likely to differ. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are the variables of Compose
import * as fc from 'fast-check'

type Text = fc.Arbitrary<string>

const pick = (...texts: string[]): Text => fc.constantFrom(...texts)
const joined = (part: Text, between = '', maxLength = 4): Text =>
  fc.array(part, { minLength: 1, maxLength }).map(all => all.join(between))
const row = (...parts: (Text | string)[]): Text =>
  fc
    .tuple(...parts.map(one => (typeof one === 'string' ? pick(one) : one)))
    .map(all => all.join(''))
const quoted = (text: Text): Text => text.map(one => JSON.stringify(one))
const list = (item: Text, selector = (one: string): unknown => one): Text =>
  fc.uniqueArray(item, { selector, minLength: 1, maxLength: 3 }).map(all => `[${all.join(', ')}]`)
const map = (fields: Record<string, Text>, requiredKeys: string[] = []): Text =>
  fc.record(fields, { requiredKeys }).map(
    all =>
      `{${Object.entries(all)
        .map(pair => pair.join(': '))
        .join(', ')}}`,
  )
const tagged = (value: Text): Text =>
  fc.oneof({ weight: 6, arbitrary: value }, row('!override ', value), pick('!reset null'))

export const environment = { SET: 'from shell', EMPTY: '', A: 'a$B' }

const variable = pick('SET', 'EMPTY', 'UNSET', 'A', 'B', 'C', 'COMPOSE_PROJECT_NAME')
const simple = fc.oneof(
  pick('x', ' y', '$$', '$$A', '$1', '$ ', '=', ':', 'é', '-'),
  row('$', variable),
  row('${', variable, '}'),
)
const operator = pick(':-', '-', ':+', '+')
const fallback = (inner: Text): Text => row('${', variable, operator, inner, '}')
const template = joined(fc.oneof(simple, fallback(simple), fallback(fallback(simple))))

const key = pick('A', 'B', 'C', 'SET', 'x.y-z')
const envValue = fc.oneof(
  joined(fc.oneof(template, pick('#', ' #', '\\n', 'a"', "a'", ' ', '`')), '', 3),
  row(
    '"',
    joined(fc.oneof(template, pick('\\n', '\\t', '\\"', '\\\\', '\\$A', '\\q', '\n', ' #'))),
    '"',
  ),
  row("'", joined(pick('$A', '\\n', "\\'", '\\\\', '"', '\n', ' #', 'x')), "'", pick('', ' # c')),
  pick(''),
)
const assignment = row(pick('', 'export ', '  '), key, pick('=', ' = ', ': '), envValue)
const envLine = fc.oneof({ weight: 5, arbitrary: assignment }, key, pick('', '# comment'))
const envFile = row(joined(envLine, '\n', 5), '\n')

const plain = pick(
  ...'1 007 089 1.10 1.0 1e3 0x1F 1_000 +1 -5 .5 1234567.5 0.00001'.split(' '),
  ...'123456789012345678901234 12345678901234567 True yes no null ~ 1.2.3 22:22'.split(' '),
)
const value = fc.oneof(quoted(template), plain)
const variables = fc.oneof(
  map({ A: value, B: value, D: value }),
  fc
    .subarray(['A', 'B', 'D'])
    .chain(names =>
      row(
        '[',
        ...names.map(name => row(quoted(fc.oneof(pick(name), row(name, '=', template))), ',')),
        ']',
      ),
    ),
)
const word = pick(
  'a',
  ' ',
  ' ',
  '\n',
  '""',
  "''",
  '"b c"',
  "'d \\ \"'",
  '\\ ',
  '\\n',
  '"\\"\\t"',
  '*',
  '#',
  '$$X',
  '$SET',
  '$$(e f)',
  '`g h`',
  '"(;)"',
  ' && i',
  ' 2>j',
)
const command = fc.oneof(quoted(row('run ', joined(word, '', 6))), list(quoted(template)))
const target = pick('/a', '/b/', '/c/d')
const volume = fc.oneof(
  quoted(
    row(pick('one', 'two', './conf', './x/../conf/'), ':', target, pick('', ':ro', ':z,ro', ':rw')),
  ),
  row('{type: volume, source: one, target: ', pick('/a', '/c/d'), ', read_only: true}'),
)
const port = fc.oneof(
  quoted(
    row(
      pick('', '81:', '127.0.0.1:82:', '127.0.0.1::', '[::1]:83:'),
      pick('80', '90'),
      pick('', '/udp'),
    ),
  ),
  pick('70', '{target: 60, published: "61", host_ip: 0.0.0.0}'),
)

function service(wrap: (value: Text) => Text, own: Record<string, Text> = {}): Text {
  const fields = {
    environment: variables,
    env_file: pick('a.env', '[b.env, a.env]', '[{path: no.env, required: false}, b.env]'),
    command,
    entrypoint: command,
    volumes: list(volume, one => /: ?(\/\w)/.exec(one)?.[1]),
    ports: list(port),
    mem_limit: pick('64m', '"1.5G"', '128MB', '67108864'),
    depends_on: pick('[db]', '{db: {condition: service_healthy}}'),
    healthcheck: map({
      test: pick('"a b"', '[CMD, a, b]', '[CMD-SHELL, c]'),
      retries: pick('2', '"5"'),
    }),
  }
  const wrapped = Object.entries(fields).map(([name, one]) => [name, wrap(one)])
  return map({ ...Object.fromEntries(wrapped), ...own }, Object.keys(own))
}

const same = (one: Text): Text => one
const image = pick('site:1', '"site:${UNSET:-2}"')
const base = pick('plain', '{file: sub/base.yaml, service: base}')

export const projects = fc.record({
  'compose.yaml': row(
    pick('', 'name: named\n'),
    'include: [sub/part.yaml]\nvolumes: {one: , two: }\nx-common: &common ',
    service(same),
    '\nservices:\n  db: {image: store}\n  plain: ',
    service(same, { image }),
    '\n  merged: ',
    service(same, { image, '<<': pick('*common'), profiles: pick('[]', '[tools]', '[other]') }),
    '\n  extended: ',
    service(tagged, { extends: base }),
  ),
  'second.yaml': row('services:\n  plain: ', service(tagged), '\n  extended: ', service(tagged)),
  'sub/base.yaml': row('services:\n  base: ', service(same, { image })),
  'sub/part.yaml': row('services:\n  included: ', service(same, { image })),
  '.env': row(pick('', 'COMPOSE_PROFILES=tools\n', 'COMPOSE_PROJECT_NAME=chosen\n'), envFile),
  'a.env': envFile,
  'b.env': envFile,
  'sub/.env': envFile,
  'sub/a.env': envFile,
  'sub/b.env': envFile,
  conf: pick(''),
  'sub/conf': pick(''),
})
