/**
 * Runs each module of `samples` under Node, as a function on both runtimes, and in a web service.
 * Every observation is the same as under Node, or `differences.ts` names its row in the manual.
 */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from 'bun:test'
import { readdirSync, readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import {
  type Differences,
  inFunctionsAndServices,
  inFunctionsOnNode,
  onlyInFunctions,
} from './differences.ts'
import { type Lab, type Observations, openLab, samplesDir } from './lab.ts'

setDefaultTimeout(600_000)

const samples = readdirSync(samplesDir)
  .filter(file => file.endsWith('.js'))
  .map(file => basename(file, '.js'))
  .sort()
const resources = new AsyncDisposableStack()
let lab: Lab

beforeAll(async () => {
  lab = await openLab(resources)
})
afterAll(() => resources.disposeAsync())

function entriesOf(...lists: Differences[]) {
  return lists.flatMap(Object.values<Differences[string]>).flatMap(row =>
    Object.entries(row).map(([name, value]) => {
      const [sample = '', probe = ''] = name.split('.')
      return { sample, probe, value }
    }),
  )
}

function expectedOf(name: string, reference: Observations, ...lists: Differences[]): Observations {
  const listed = entriesOf(...lists).filter(({ sample }) => sample === name)
  for (const { probe, value } of listed) {
    expect(reference).toHaveProperty(probe)
    expect(value, `${probe} is listed as a difference`).not.toEqual(reference[probe])
  }
  return { ...reference, ...Object.fromEntries(listed.map(({ probe, value }) => [probe, value])) }
}

test.each(samples)('%s', async name => {
  const [reference, embedded, onNode, service] = await Promise.all([
    lab.onNode(name),
    lab.asFunction(name, 'embedded'),
    lab.asFunction(name, 'node'),
    lab.inService(name),
  ])
  expect(Object.keys(reference).length).toBeGreaterThan(2)
  expect(JSON.stringify(reference)).not.toContain('"unexpected"')
  expect({ embedded, onNode, service }).toEqual({
    onNode: expectedOf(name, reference, inFunctionsOnNode),
    embedded: expectedOf(name, reference, inFunctionsAndServices, onlyInFunctions),
    service: expectedOf(name, reference, inFunctionsAndServices),
  })
})

test('each listed difference has a sample, and a row in the manual', () => {
  const page = join(import.meta.dir, '../../../docs/reference/node-differences.md')
  const rows = readFileSync(page, 'utf8')
    .replaceAll('`', '')
    .match(/(?<=^\| ).*?(?= \|)/gm)
  const lists = [inFunctionsAndServices, onlyInFunctions, inFunctionsOnNode]
  for (const row of lists.flatMap(Object.keys)) expect(rows).toContain(row)
  for (const { sample } of entriesOf(...lists)) expect(samples).toContain(sample)
})
