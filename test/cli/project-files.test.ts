/** Project files as people write them, from the text to the request of a deploy. */

import { expect, test } from 'bun:test'
import { join } from 'node:path'
import { projectDirs } from '../../src/cli/project/find.ts'
import { loadProject } from '../../src/cli/project/load.ts'
import { fnRequest } from '../../src/cli/project/request.ts'
import { unreadProtectionWarnings } from '../../src/cli/project/unread.ts'
import { expandVariables } from '../../src/cli/project/variables.ts'
import { projectWarnings } from '../../src/cli/project/warnings.ts'
import { treeMaker } from '../files.ts'

const tree = treeMaker()

function load(files: Record<string, string>, stage?: string) {
  const dir = tree({ '.git/HEAD': '', ...files })
  const warnings: string[] = []
  const project = loadProject(dir, stage ? { stage } : {}, text => warnings.push(text))
  const fns = Object.fromEntries(project.fns.map(fn => [fn.name, fnRequest(fn, {}, { SET: 's' })]))
  warnings.push(...projectWarnings(project, { SET: 's' }))
  return { project, fns, warnings }
}

const func = (text: string) => load({ 'func.yaml': `name: f\n${text}` })
/** `$` and braces, which the linter takes for a mistake in a plain string. */
const $ = (text: string) => `$\{${text}}`

test.each([
  ['SET:-d', 's'],
  ['NONE:-http://a:1/{b}', 'http://a:1/{b}'],
  ['EMPTY:-d', 'd'],
  ['EMPTY-d', ''],
  ['NONE-d', 'd'],
  ['NONE:-', ''],
  [`NONE:-${$(`EMPTY:-${$('SET')}`)}`, 's'],
  ['SET:+on', 'on'],
  ['NONE:+on', ''],
  ['SET:?needed', 's'],
  ['app-name', $('app-name')],
])('the variable %s gives %j', (inner, value) => {
  expect(expandVariables('f', `<${$(inner)}>`, { SET: 's', EMPTY: '' })).toBe(`<${value}>`)
})

test('a required variable must not be empty', () => {
  expect(() => expandVariables('f', $('A:?ask Kim'), { A: '' })).toThrow('ask Kim} is empty')
})

const doubling = (open: string, close: string) =>
  Array.from({ length: 40 }, (_, n) => `k${n + 1}: &k${n + 1} ${open}*k${n}, *k${n}${close}`)

test.each([
  ['config:\n  A: !vault db/password', /:3: .*YAML tags/],
  ['config:\n  A: !pa55word', /:3: (?!.*pa55).*in quotes/],
  ['config:\n  A: &pa55word', /:3: .*anchor; put it in quotes/],
  ['config:\n  A: !!binary /w==', /:3: .*YAML tags/],
  ['schedules:\n  s: */10 * * * *', /:3: .*in quotes/],
  ['schedules:\n  s: * * * * *', /:3: .*in quotes/],
  ['schedules:\n  s: { cron: */10 * * * * }', /:3: .*in quotes/],
  ['schedules:\n  s: @daily', /:3: .*begins with @ must be in quotes/],
  ['schedules:\n  s: { cron: 0 9 * * 1,5 }', /:3: .*comma in quotes/],
  ['host: *.shop.example', /:2: .*in quotes/],
  ['config:\n\tA: 1', /:3: .*with a tab/],
  ['config:\n\u00a0\u00a0A: 1', /:3: .*no-break space/],
  ['config:\n  A:\u00a01', /:3: .*no-break space/],
  ['memory:\u00a0256\ntimeout: 5', /:2: .*no-break space/],
  ['include:\n  -\u00a0a', /:3: .*no-break space/],
  ['memory:256\ntimeout: 5', /:2: .*space after the colon/],
  ['config:\n  A: note: this', /:3: .*in quotes/],
  ['config:\n  A: "C:\\data"', /:3: .*single quotes/],
  ['config:\n  A: {{ a }}', /:3: .*in quotes/],
  [`config: { A: ${$('SET')} }`, /:2: .*needs quotes/],
  ['config:\n  1: a\n  "1": b', /:4: 1 is already set at .*:3/],
  ['---\nname: g', /:2: a second YAML document/],
  ['annotations: { a: .inf }', /:2: annotations.a is no number/],
  ['annotations: &a { b: *a }', /:2: an alias is inside its anchor/],
  ['specVersion: 0.35.0\nruntime: node', /Knative/],
  ['memory: 512k', /:2: memory .*a whole number of MiB/],
])('%j is refused', (text, message) => {
  expect(() => func(text)).toThrow(message)
})

test.each([
  ['merges', ['k0: &k0 { A: b }', ...doubling('{ <<: [', '] }')].join('\n'), 'repeat too much'],
  ['lists', ['k0: &k0 a', ...doubling('[', ']')].join('\n'), 'repeat too much'],
  ['brackets', `tests: ${'['.repeat(400)}${']'.repeat(400)}`, 'nested more than'],
])('%s cannot make a small file take long', (_, text, message) => {
  expect(() => func(text)).toThrow(message)
})

test.each([
  ['config:\n  A: #c0ffee', /:3: the value is empty/],
  ['config:\n  A: null', /:3: config.A is the text "null"/],
  ['config:\n  A: b\u00a0', /:3: .*no-break space/],
  [`config:\n  A: ${$('env:A')}`, /:3: config.A has a .* used as written/],
  [`image: shop:${$('TAG')}`, /:2: image is used as written/],
  ['config:\n  A: db://$SET@db', /config.A has \$SET, which is used as written/],
  ['annotations: { zip: 01234 }', /:2: annotations.zip is read as the number 1234;/],
  ['schedules: { s: { cron: "@daily", body: [+49] } }', /body.0 is read as the number 49;/],
  ['schedules: { s: { cron: "@daily", timezone: UTC } }', /did you mean zone\?/],
  ['triggers: [/b]\npath: /a', /path is ignored beside triggers/],
  ['type: async\nasync: false', /type: async is ignored/],
  ['attempts: 5\nannotations: { fnd.io/attempts: 7 }', /fnd.io\/attempts is ignored/],
])('%j gets a warning', (text, message) => {
  expect(func(text).warnings).toEqual([expect.stringMatching(message)])
})

test('a host of a stage, a second file and a name that loses letters get warnings', () => {
  const staged = 'triggers: [/b]\nstages: { t: { host: t.example } }'
  expect(load({ 'é-a/func.yaml': staged, 'é-a/func.yml': '' }, 't').warnings).toEqual([
    expect.stringContaining('func.yml is ignored, because func.yaml'),
    expect.stringContaining('é-a gets the name -a'),
    expect.stringContaining('host is ignored beside triggers'),
  ])
})

test('fields that agree, and a $ that names no variable, get no warning', () => {
  const text = `type: async
async: true
attempts: 5
annotations: { fnd.io/attempts: 5, n: 0.5 }
config: { A: a$NONE, B: $SET, C: a$$SET }`
  expect(func(text).warnings).toEqual([])
})

test('carriage returns end lines, and a pasted code fence is named', () => {
  expect(func('config:\r  A: b\r').fns.f?.config).toEqual({ A: 'b' })
  expect(() => load({ 'func.yaml': '```yaml\nname: f\n```' })).toThrow(/:1: remove Markdown/)
})

test('what is unusual but clear is read without a warning', () => {
  const { fns, warnings } = func(`build: ['echo ${$('HOME')}']
config: { 7: !!str 1.10, 007: "a:\u00a0b", L: '${$('LEVEL:-warn')}', E: }
annotations:
  a: &a { id: 9007199254740993 }
  b: { <<: *a, n: null }
---
`)
  expect([fns.f?.config, warnings]).toEqual([
    { 7: '1.10', '007': 'a:\u00a0b', L: 'warn', E: '' },
    [],
  ])
  expect(JSON.stringify(fns.f?.annotations)).toContain('"b":{"id":9007199254740993,"n":null}')
})

const staged = (stage: string) =>
  load(
    {
      'app.yaml': `name: shop
config: { A: a, B: b }
functions:
  mail: { code: m.js, memory: 64, schedules: { day: { cron: "@daily", body: { n: 1.0 } } } }
stages:
  other: { config: { NONE: null } }
  test: ${stage}`,
      'sync/func.yaml': 'schedules: { hour: "@hourly", week: "@weekly" }',
    },
    'test',
  )

test.each(['null', '~', '{}', ''])('schedules: %s in a stage means none', none => {
  const own = `{ schedules: ${none} }`
  const { project, warnings } = staged(`{ functions: { mail: ${own}, sync: ${own} } }`)
  expect([project.fns.map(fn => fn.fields.schedules), warnings]).toEqual([[{}, {}], []])
})

test('null in a stage removes a variable, a field, a schedule or the triggers', () => {
  const { project, warnings } = staged(`
    config: { A: null }
    functions:
      mail: { memory: null, triggers: null }
      sync: { schedules: { hour: null, weak: null } }`)
  const [sync, mail] = project.fns.map(fn => fn.fields)
  expect(project.fields.config).toEqual({ B: 'b' })
  expect(sync?.schedules).toEqual({ week: { cron: '@weekly' } })
  expect([mail?.memory, mail?.triggers]).toEqual([undefined, []])
  expect(warnings).toEqual([expect.stringMatching(/:11: .*schedules.weak removes nothing/)])
})

test.each([
  ['{ functions: { mail: null } }', ['sync']],
  ['{ functions: { sync: null } }', ['mail']],
  ['{ config: {}, functions: { mail: } }', ['sync', 'mail']],
  ['null', ['sync', 'mail']],
])('the stage %s has the functions %j', (stage, names) => {
  const { project, fns, warnings } = staged(stage)
  expect([Object.keys(fns), project.fields.config, warnings]).toEqual([
    names,
    { A: 'a', B: 'b' },
    [],
  ])
})

test("a stage replaces a number in a schedule's body, where null is a value", () => {
  const day = '{ cron: "@daily", body: { n: 2.50, m: null } }'
  const { fns } = staged(`{ functions: { mail: { schedules: { day: ${day} } } } }`)
  expect(JSON.stringify(fns.mail?.annotations)).toContain('"body":{"n":2.50,"m":null}')
})

const project = (text: string) => load({ 'app.yaml': `name: a\n${text}` })
const listed = 'functions:\n  f:\n    code: f.ts\n'

test.each([
  `private: true\n${listed}`,
  `${listed}    Private: true`,
  `${listed}    privat: yes`,
  `${listed}    is_private: true`,
  `${listed}    public: false`,
  `${listed}    visibility: private`,
  `${listed}    fnd.io/private: true`,
  `${listed}    rate-limit: 10/s`,
  `${listed}    jwtKey: secret`,
  `${listed}    jwt_secret: abc`,
  `${listed}    netwrok: none`,
  `${listed}    excludes: [keys]`,
  `${listed}    methods: [GET]`,
  `${listed}    memory_quota: 1GiB`,
  `${listed}    config:\n      A: b\n      private: true`,
  `${listed}    annotations:\n      private: true`,
  `${listed}    annotation:\n      fnd.io/private: true`,
  `${listed}    triggers:\n      - source: /f\n        private: true`,
  `${listed}    triggers:\n      - source: /f\n        method: GET`,
  `${listed}    stages:\n      prod:\n        PRIVATE: true`,
  `${listed}stages:\n  prod:\n    private: true`,
  `${listed}invoke_key: 0123456789abcdef`,
  `defaults:\n  private: true\n${listed}`,
  `x-closed: &closed\n  private: true\n${listed}    settings: *closed`,
])('a protective setting that would have no effect is refused: %j', text => {
  expect(() => project(text)).toThrow(/app\.yaml:\d+: \S+ (would be ignored|does not make)/)
})

test.each([
  `private: false\n${listed}`,
  `include: [a]\n${listed}    public: true`,
  `${listed}    config:\n      PRIVATE: true\n      private: "true"\n      network: main`,
  `${listed}    deploy:\n      network: default\n      private_key: k`,
  `${listed}    schedules:\n      s: { cron: '@daily', body: { private: true } }`,
  'functions:\n  private:\n    code: f.ts',
])('other fields that resemble one are accepted: %j', text => {
  expect(project(text).project.fns).toHaveLength(1)
})

test('a protective setting may come from an anchor in an unknown field', () => {
  const { fns } = project(`x-closed: &closed\n  private: true\n${listed}    <<: *closed`)
  expect(fns.f?.annotations).toEqual({ 'fnd.io/private': true })
})

test.each([
  ['func.yaml', 'private: true', 'f.ts', 1],
  ['Func.yaml', 'name: f\r\njwt_key: k', '', 1],
  ['func.json', '{ "private": true }', 'f.ts', 1],
  ['fn.yaml', 'private: false', '', 0],
  ['package.json', '{ "private": true }', '', 0],
])('protection in a file that is not read: %s with %j', (name, text, deployed, count) => {
  const dir = tree({ [name]: text, 'f.ts': text })
  expect(unreadProtectionWarnings(join(dir, deployed))).toHaveLength(count)
})

const both = `name: a
services:
  web: {start: node a.js, host: a.example, memory: 256}
functions:
  job: {code: job.ts}
`

test('services and functions are one list, in which a stage may use either name', () => {
  expect(load({ 'app.yaml': both })).toMatchObject({ fns: { web: {}, job: {} }, warnings: [] })
  const stage = 'stages:\n  t: {functions: {web: {memory: 64}}, services: {job: null}}'
  const { project, warnings } = load({ 'app.yaml': both + stage }, 't')
  expect(project.fns.map(({ name, fields }) => [name, fields])).toEqual([
    ['web', { start: 'node a.js', memory: 64 }],
  ])
  expect(warnings).toEqual([])
})

test.each([
  ['services', 'job'],
  ['functions', 'web'],
])('%s: null in a stage removes only that section', (section, left) => {
  const { fns } = load({ 'app.yaml': `${both}stages:\n  t: {${section}: null}` }, 't')
  expect(Object.keys(fns)).toEqual([left])
})

test.each([
  [`${listed}services:\n  f: {start: a}`, 'f is under both services and functions'],
  ['services:\n  web: {imgae: a}', 'services.web needs code, exec, start or image'],
  ['services:\n  web:', 'services.web needs code, exec, start or image'],
  ['services: {pay: {url: a}}', 'services.pay needs code, exec, start or image'],
  ['services: [{name: web, image: a}]', 'app.yaml:2: services must be a map of names to values'],
  [`${listed}    private:`, 'functions.f.private has no value'],
])('%j is refused', (text, message) => {
  expect(() => project(text)).toThrow(message)
})

test.each([
  ['services:\n  web:\n\n# the site\n    start: node a.js', true],
  ['services:\r\n  db:\r\n    image: postgres\r\n', true],
  ['services: {web: {code: .}}', true],
  ['services:\n  pay: {url: a}\nlogo:\n  image: a.png', false],
  ['services:\n  - name: web\n    image: a', false],
])('beside plain code, an app.yaml with %j is a project: %p', (text, isProject) => {
  const dir = tree({ 'index.js': 'export default () => 1', 'app.yaml': `name: a\n${text}` })
  expect(projectDirs(dir)).toEqual(isProject ? [dir] : [])
})

test.each(['', 'services:', 'functions: {}'])('a file with %j says that it runs nothing', text => {
  expect(project(text).warnings).toEqual([
    expect.stringMatching(/app.yaml has no service or function, so it deploys only the app's sett/),
  ])
})

test.each([
  ['healthcheck: {test: a}', 'write health_path, as in health_path: /up'],
  ['healthCheckPath: /up', 'write health_path, as in health_path: /up'],
  ['replicas: 2', 'write instances for a web service, or processes for workers'],
  ['domains: [a.example]', 'did you mean host?'],
  ['command: a', 'did you mean start?'],
  ['release: a', 'add a release line to the Procfile, or for an image, write it under commands'],
  ['secrets: [A]', 'secrets stay out of the file; set them with: fnd secrets set'],
])("another platform's %s points to fnd's own field", (field, advice) => {
  expect(func(field).warnings).toEqual([expect.stringContaining(` is ignored; ${advice}`)])
})

test.each([
  ['instances: max', 'instances must be'],
  ['files: [src]', 'files.0 must be like'],
  ['args: {A: 1}', 'args must be a list'],
  ['depends_on: {db: {condition: up}}', 'depends_on must be a list'],
  ['tmpfs: [run]', 'tmpfs.0 must be'],
  ['aliases: [a b]', 'aliases.0 must be'],
  ['ulimits: [nofile]', 'ulimits.0 must be'],
  ['pids_limit: many', 'pids_limit must be'],
  ['restart: unless-stopped', 'restart must be'],
])('the malformed %s is refused', (field, message) => {
  expect(() => func(field)).toThrow(`func.yaml:2: ${message}`)
})

test.each([
  ['host: a.example', 'it belongs in an entry of services'],
  ['domain: a.example', 'it belongs in an entry of services; did you mean host?'],
  ['service: {}', 'did you mean services?'],
])('%s at the top of app.yaml gets a pointer', (field, advice) => {
  expect(project(`${field}\n${listed}`).warnings.map(one => one.split('ignored; ')[1])).toEqual([
    advice,
  ])
})
