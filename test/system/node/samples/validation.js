import Ajv from 'ajv'
import { z } from 'zod'
import { sample } from './support/observe.js'

const accepted = (schema, values) => values.filter(value => schema.safeParse(value).success)

export default sample({
  urls: () => accepted(z.url(), ['http://a b', 'http://[::1]', 'http://a:99999', 'a:b']),
  emails: () => accepted(z.email(), ['a@b.test', 'a@b', 'ä@b.test', 'a@b.test\n']),
  coercedDates: () =>
    accepted(z.coerce.date(), [
      '2023-02-30',
      '2023-13-01',
      '1',
      'room 12',
      '31.12.2023',
      '2023-1-5',
    ]),
  issues: () => z.strictObject({ age: z.int().min(0) }).safeParse({ age: -1, b: 1 }).error.issues,
  compiledSchema() {
    const name = { type: 'string', maxLength: 1, pattern: '^\\p{L}$' }
    const validate = new Ajv({ allErrors: true }).compile({ type: 'array', items: name })
    validate(['ä', '😀', 'ab'])
    return validate.errors.map(error => `${error.instancePath} ${error.keyword}`)
  },
})
