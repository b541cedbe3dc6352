/**
 * Compares the manual with the code and a running node, and runs its examples. Those that need a
 * system package are in test/system/docs.test.ts.
 */
import { afterAll, beforeAll, describe, expect, test } from 'bun:test'
import { cpSync, existsSync, readFileSync } from 'node:fs'
import { dirname, join, normalize, relative } from 'node:path'
import { isolationOf } from '../src/exec/process/isolation.ts'
import { metricSections, metricTable } from '../src/metrics/table.ts'
import { settingVersions } from '../src/model/settings.ts'
import { Workspace } from './deploy/workspace.ts'
import { Fnd } from './e2e/fnd.ts'
import { deployFiles, examplesOf } from './e2e/project.ts'

const root = join(import.meta.dir, '..')
const textOf = (path: string) => readFileSync(join(root, path), 'utf8')
const filesOf = (pattern: string) => [...new Bun.Glob(pattern).scanSync({ cwd: root })]
const pages = ['*.md', 'docs/**/*.md', 'examples/**/*.md'].flatMap(filesOf)

const node = new Fnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
beforeAll(() => node.start())
afterAll(() => node[Symbol.asyncDispose]())

describe('the examples of the manual', () => {
  test('the function of docs/topics/functions.md runs without a server', async () => {
    using work = new Workspace(node, Object.fromEntries(examplesOf('docs/topics/functions.md')))
    expect(JSON.parse(await work.ok('run sum.ts -d [1,2,3]'))).toEqual({ sum: 6 })
  })

  const greeters = ['docs/topics/existing-code.md', 'docs/topics/routing.md']
    .flatMap(page => [...examplesOf(page)])
    .filter(([name, text]) => /\.[cm]?[jt]s$/.test(name) && text.includes('Hello '))

  test('there is one for each common framework', () => {
    expect(greeters.length).toBeGreaterThan(9)
  })

  test.each(greeters)('%s is deployed unchanged and says hello', async (name, text) => {
    const url = await deployFiles(node, { [name]: text }, name)
    expect(await (await fetch(`${url}?name=Ada`)).text()).toBe('Hello Ada')
  })
})

test('examples/shop works as its README says', async () => {
  using work = new Workspace(node)
  cpSync(join(root, 'examples/shop'), work.dir, { recursive: true })
  const blocks = textOf('examples/shop/README.md').matchAll(/^```sh\n(.*?)\n```/gms)
  const commands = [...blocks].flatMap(([, block = '']) => block.split('\n'))
  expect(commands).toContain('fnd deploy')
  for (const command of commands) await work.ok(command.replace(/^fnd /, ''))

  const getJson = async (url: string) => JSON.parse(await work.get(url))
  expect(await getJson('/t/shop/products')).toHaveLength(2)
  expect(await getJson('/t/shop/products/tea')).toEqual({ id: 'tea', price: 4, currency: 'EUR' })
  expect(await getJson('/t/shop-test/products/tea')).toMatchObject({ currency: 'XTS' })

  const queued = await fetch(`${node.url}/t/shop/products/tea/orders`, { method: 'POST' })
  expect(queued.status).toBe(202)
  expect(await getJson(`${queued.headers.get('location')}/response?wait=30`)).toEqual({
    order: queued.headers.get('fn-call-id'),
    total: '4 EUR',
  })
  expect(await work.ok('call shop/report')).toBe('2 products on sale\n')
  expect(await work.ok('diff --exit-code')).not.toContain('function')
})

test('docs/reference/http-api.md lists every route that a node serves, and no other', async () => {
  const response = await fetch(`${node.url}/fnd/openapi.json`)
  const { paths } = (await response.json()) as { paths: Record<string, Record<string, object>> }
  const served = Object.entries(paths).flatMap(([path, methods]) => {
    const names = Object.keys(methods).map(method => method.toUpperCase())
    return names.includes('OPTIONS') ? [`ANY ${path}`] : names.map(name => `${name} ${path}`)
  })
  const route = /(?<=`)(?:ANY|GET|HEAD|POST|PUT|PATCH|DELETE) \/[^`]*(?=`)/g
  const listed = new Set(textOf('docs/reference/http-api.md').match(route))
  expect(served.length).toBeGreaterThan(20)
  expect([...listed].sort()).toEqual(served.sort())
})

test('a node serves exactly the documented metrics, with their labels', async () => {
  const text = await (await fetch(`${node.url}/metrics`)).text()
  const served = [...text.matchAll(/^# HELP (\S+)/gm)].map(([, name = '']) => name)
  const listed = Object.keys(metricTable).filter(name => !(name in metricSections.optional))
  expect(served.length).toBeGreaterThan(30)
  expect(listed.sort()).toEqual(served.sort())
  for (const [name, { labels = [] }] of Object.entries(metricTable)) {
    const sample = new RegExp(`^${name}(?:_sum)?[{ ].*`, 'm').exec(text)?.[0]
    if (sample === undefined) continue
    const found: string[] = sample.match(/\w+(?==")/g) ?? []
    expect([name, ...found.sort()]).toEqual([name, ...labels.toSorted()])
  }
})

test('docs/reference/function-settings.md lists every setting, and no page names another', () => {
  const settingsIn = (page: string): string[] =>
    textOf(page).match(/(?<=\bfnd\.io\/)[a-z-]+/g) ?? []
  const known = Object.values(settingVersions)
    .flatMap(versions => Object.keys(versions))
    .map(key => key.replace(/[=.].*/, ''))
  const listed = settingsIn('docs/reference/function-settings.md')
  expect(known.length).toBeGreaterThan(20)
  expect(known.filter(name => !listed.includes(name))).toEqual([])
  // `fnd.io/node` is a label of containers.
  const unknown = pages.flatMap(settingsIn).filter(name => name !== 'node' && !known.includes(name))
  expect(unknown).toEqual([])
})

test('every link to a section of a page has a heading', () => {
  const proseOf = (page: string) => textOf(page).replace(/^ *```.*?^ *```/gms, '')
  const anchorsOf = (page: string) =>
    (proseOf(page).match(/(?<=^#+ ).*/gm) ?? []).map(title =>
      title
        .toLowerCase()
        .replace(/[^\w -]/g, '')
        .replaceAll(' ', '-'),
    )
  const links = pages.flatMap(page =>
    [...proseOf(page).matchAll(/\]\(([\w./-]*)#([^)]+)\)/g)].map(([, path, anchor = '']) => ({
      page,
      target: path ? normalize(join(dirname(page), path)) : page,
      anchor,
    })),
  )
  expect(links.length).toBeGreaterThan(100)
  expect(links.filter(({ target, anchor }) => !anchorsOf(target).includes(anchor))).toEqual([])
})

/** Released binaries and their units print these paths. */
const movedPages = [
  ...['bundles', 'configuration', 'production'].map(name => `docs/${name}.md`),
  ...['bundles', 'containers', 'isolation', 'service'].map(name => `docs/reference/${name}.md`),
]

test('docs/README.md links to every page of the manual', () => {
  const index = textOf('docs/README.md')
  const paths = filesOf('docs/**/*.md')
    .filter(page => !/README|decisions/.test(page) && !movedPages.includes(page))
    .map(page => relative('docs', page))
  expect(paths).toContain('reference/cli.md')
  expect(paths.filter(path => !index.includes(`(${path})`))).toEqual([])
})

test('each page of the guide leads to the next', () => {
  const names = textOf('docs/README.md').match(/(?<=\(guide\/)[^)]+/g) ?? []
  const texts = names.map(name => textOf(`docs/guide/${name}`))
  const nextPages = texts.map(text => /^Next: .*\((.*)\)/m.exec(text)?.[1])
  expect(nextPages).toEqual([...names.slice(1), undefined])
})

test('the pages that released binaries and their units name point to their successors', () => {
  for (const page of movedPages) expect(textOf(page)).toMatch(/^This page has moved to \[/)
  expect(pages).toContain('docs/guide/operations.md')
  expect(pages).toContain('docs/reference/configuration.md')
})

test('the pages that the source and the packaging name exist', () => {
  const texts = ['src/**/*.ts', 'packaging/**/*'].flatMap(filesOf).map(textOf)
  const named = texts.flatMap(text => text.match(/\bdocs\/[\w/-]+\.md/g) ?? [])
  expect(named).toContain('docs/production.md')
  expect(named.filter(page => !pages.includes(page))).toEqual([])
})

test('ARCHITECTURE.md names every folder of src and every decision', () => {
  const page = textOf('ARCHITECTURE.md')
  const folders = new Set(filesOf('src/*/*.ts').map(path => `| \`${path.split('/')[1]}/\` |`))
  const expected = [...folders, ...filesOf('docs/decisions/*.md')]
  expect(expected.filter(text => !page.includes(text))).toEqual([])
})

test('docs/topics/isolation.md names every measure that the doctor names', () => {
  const page = textOf('docs/topics/isolation.md')
  const { measures } = isolationOf({
    level: 'namespaces',
    hasMemoryGroup: true,
    hasSeccomp: true,
    hasPidsGroup: true,
    cpu: { fndWeight: 'higher', hasLimits: true },
    limits: { pidsMax: 1, openFilesMax: 1, tmpBytesMax: 1 },
    refusals: { namespaces: '', cgroups: '' },
    network: 'host',
  })
  expect(measures.map(({ name }) => name).filter(name => !page.includes(`\`${name}\``))).toEqual([])
})

test('bench/README.md names the command of every bench', () => {
  const page = textOf('bench/README.md')
  const { scripts } = JSON.parse(textOf('package.json')) as { scripts: Record<string, string> }
  const benches = Object.entries(scripts).filter(([name]) => name.startsWith('bench:'))
  const missing = benches.filter(
    ([name, command]) =>
      !page.includes(name) || !existsSync(join(root, command.split(' ').at(-1) ?? '')),
  )
  expect(benches.length).toBeGreaterThan(3)
  expect(missing).toEqual([])
})
