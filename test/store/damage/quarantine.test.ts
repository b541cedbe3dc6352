import { expect, test } from 'bun:test'
import { isPrivate, requiresInvokeKey } from '../../../src/model/settings/settings.ts'
import { Quarantine } from '../../../src/store/damage/quarantine.ts'

function routedAnnotations(annotations: string) {
  const row = { id: 'f', config: '{"V":"flipped"}', annotations }
  const quarantine = new Quarantine()
  const source = { table: 'fns', key: '["f"]', keyColumns: ['id'], row }
  quarantine.damage = [{ source }] as never
  const [routed] = quarantine.blank({ get: () => row, all: () => [row] }).all('')
  expect(routed?.config).toBe('{}')
  return JSON.parse(String(routed?.annotations))
}

test('a damaged row that was protected stays closed, since a peer would run its calls', () => {
  expect(isPrivate(routedAnnotations('{"fnd.io/private":"true"}'))).toBe(true)
  expect(isPrivate(routedAnnotations('{"fnd.io/jwt-key":"\\"k\\"",,'))).toBe(true)
  expect(requiresInvokeKey(routedAnnotations('{"fnd.io/invoke-key":"\\"k\\""}'))).toBe(true)
  expect(routedAnnotations('{"fnd.io/sticky":"true"}')).toEqual({})
})
