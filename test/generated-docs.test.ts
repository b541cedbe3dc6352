/** The generated pages are current, and their tables define nothing that the product lacks. */
import { expect, test } from 'bun:test'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { rangeIn } from '../scripts/docs/benchmarks.ts'
import { pages, pathOf, regenerate } from '../scripts/docs/pages.ts'
import { errorSections } from '../src/base/error-table.ts'
import { variableSections } from '../src/config/variables.ts'
import { metricSections } from '../src/metrics/table.ts'
import { warningSections } from '../src/model/warnings/warning-table.ts'

const namesIn = (sections: Record<string, object>) => Object.values(sections).flatMap(Object.keys)

for (const page of pages) {
  test(`${page.name} is current; if not, run npm run docs`, () => {
    const text = readFileSync(pathOf(page), 'utf8')
    expect(text).toBe(regenerate(page, text))
  })
}

test('a page that has no place for a section is refused', () => {
  const page = { name: 'page', source: 'src', render: () => ({ added: 'a table' }) }
  expect(() => regenerate(page, '<!-- generated: notice -->\n<!-- end -->')).toThrow('added')
})

test('the summary of a benchmark spans its rows, and fails if they are gone', () => {
  const page = `<!-- bench:hot --rounds 5; tables 0 -->

| | ratio |
|---|---|
| fetch, GET | 1.5 |
| fetch, POST | 0.8 |
| fetch, many | - |
| plain | 3 |

<!-- end -->`
  expect(rangeIn(page, 'hot', /fetch/, 'ratio')).toBe('0.80 to 1.50')
  expect(rangeIn(page, 'hot', /plain/, 'ratio')).toBe('3.00')
  expect(() => rangeIn(page, 'hot', /Lambda/, 'ratio')).toThrow('no figures')
  expect(() => rangeIn(page, 'hot', /plain/, 'rate')).toThrow('no figures')
})

test('no name is defined in two sections of a table', () => {
  for (const sections of [errorSections, variableSections, metricSections, warningSections]) {
    expect(namesIn(sections).filter((name, at, all) => all.indexOf(name) !== at)).toEqual([])
  }
})

// The compiler checks the other direction, and docs.test.ts asks a node for the other metrics.
test('the source uses every variable, warning and optional metric of the tables', () => {
  const root = join(import.meta.dir, '..')
  const paths = [...new Bun.Glob('src/**/*.ts').scanSync({ cwd: root })]
  const texts = paths
    .filter(path => !pages.some(({ source }) => source === path))
    .map(path => readFileSync(join(root, path), 'utf8'))
  const used = new Set(texts.flatMap(text => text.match(/'[\w-]+'|\benv\.\w+/g) ?? []))
  const names = [variableSections, warningSections, { optional: metricSections.optional }]
    .flatMap(namesIn)
    // tracing.ts puts these names together.
    .filter(name => !name.startsWith('OTEL_EXPORTER_OTLP_'))
  expect(names.filter(name => !used.has(`'${name}'`) && !used.has(`env.${name}`))).toEqual([])
})
