import { expect, test } from 'bun:test'
import { type Part, partsOf, withResults } from '../../bench/page.ts'

const marker = '<!-- bench:hot --rounds 5; tables -1 -->'
const rest = '<!-- end -->\n<!-- bench:cold; tables 0,1 -->\nkept\n<!-- end -->\n'
const page = `Method\n${marker}\nold\n${rest}`
const [hot, cold] = partsOf(page) as [Part, Part]

test('a run replaces only its own part, with the chosen table', () => {
  const printed = [
    [['details']],
    [
      ['', 'ratio', 'target'],
      ['calls/s', '0.9'],
    ],
  ]
  expect(withResults(page, hot, printed, 'abc')).toBe(`Method
${marker}

| | ratio | target |
|---|---|---|
| calls/s | 0.9 | |

Measured at commit abc with
\`npm run bench -- hot --rounds 5\`.

${rest}`)
})

test('a table that was not printed is an error', () => {
  expect(() => withResults(page, cold, [[['only']]], 'abc')).toThrow('printed no table 1')
})
