/** Compares the manual with the code. What needs a node is in docs-examples.test.ts. */
import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { dirname, join, normalize, relative } from 'node:path'
import { isolationOf } from '../src/exec/process/isolation.ts'
import { settingVersions } from '../src/model/settings/settings.ts'

const root = join(import.meta.dir, '..')
const textOf = (path: string) => readFileSync(join(root, path), 'utf8')
const filesOf = (pattern: string) => [...new Bun.Glob(pattern).scanSync({ cwd: root })]
const pages = ['*.md', 'docs/**/*.md', 'examples/**/*.md'].flatMap(filesOf)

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

test('docs/README.md links to every page of the manual', () => {
  const index = textOf('docs/README.md')
  const paths = filesOf('docs/**/*.md')
    .filter(page => !/README|decisions/.test(page))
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

test('the pages that the source and the packaging name exist', () => {
  const texts = ['src/**/*.ts', 'packaging/**/*'].flatMap(filesOf).map(textOf)
  const named = texts.flatMap(text => text.match(/\bdocs\/[\w/-]+\.md/g) ?? [])
  expect(named).toContain('docs/guide/production.md')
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
