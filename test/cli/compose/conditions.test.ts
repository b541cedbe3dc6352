import { expect, test } from 'bun:test'
import { noteShorterWaits } from '../../../src/cli/compose/translate/conditions.ts'
import { read, withWeb } from './read.ts'

const file = `services:
  db: {image: a}
  cache: {image: a}
  mail: {image: a}
  web:
    image: a
    links: [mail, db]
    depends_on: {db: {condition: service_healthy}, cache: {condition: service_started}}`

test('only service_healthy waits for a health check', () => {
  const { fields } = read({ 'compose.yaml': file }).fn()
  expect(fields).toMatchObject({ depends_on: 'cache,db,mail', ignore_health_of: 'cache,mail' })
})

test('only the deploy that shortens a wait says so', () => {
  const notesAfter = (ignored: string): string => {
    const { stack, project } = read({ 'compose.yaml': file })
    const annotations = { 'fnd.io/depends-on': 'cache,db', 'fnd.io/ignore-health-of': ignored }
    noteShorterWaits(stack, project, [{ name: 'web', annotations }])
    return [...stack.reading.notes].join()
  }
  expect(notesAfter('')).toContain('web: now waits only briefly for the health of cache;')
  expect(notesAfter('cache')).not.toContain('briefly')
})

test('with several web ports, the notes say which is taken, and how to choose', () => {
  const ports = 'ports: ["127.0.0.1:5044:5044", "127.0.0.1:9000:9000"]'
  expect(withWeb(ports).notes).toContain('x-fnd.host and x-fnd.port make it public')
  const { notes } = withWeb(`${ports}, x-fnd: {host: logs.example.com}`)
  expect(notes).toContain('here 5044; x-fnd.port chooses another')
})
