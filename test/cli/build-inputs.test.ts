import { expect, test } from 'bun:test'
import {
  buildInputsOf,
  buildWarnings,
  checkBuildSecrets,
  parseBuildSecret,
} from '../../src/cli/deploy/build/inputs.ts'
import { treeMaker } from '../files.ts'

const tree = treeMaker()

test('an argument without a value takes that of the environment, if there is one', () => {
  const { args } = buildInputsOf({ buildArg: ['A=1=2', 'B=', 'C', 'D'] }, { B: 'b', C: 'c' })
  expect(args).toEqual({ A: '1=2', B: '', C: 'c' })
})

test.each([
  ['TOKEN', { id: 'TOKEN', env: 'TOKEN' }],
  ['id=a,env=B', { id: 'a', env: 'B' }],
  ['type=env,id=a,src=B', { id: 'a', env: 'B' }],
  ['id=a,source=keys/b', { id: 'a', src: '/project/keys/b' }],
])('the build secret %s is %j', (text, secret) => {
  expect(parseBuildSecret(text, '/project')).toEqual(secret)
})

test.each(['TOKEN=sample', 'sample', 'id=a,env=sample', 'id=a,src=sample'])(
  'the refusal of the build secret %s does not repeat it',
  text => {
    const check = () => checkBuildSecrets(buildInputsOf({ buildSecret: [text] }, {}), {})
    expect(check).toThrow(/^(?!.*sample).*build secret/)
  },
)

test.each([
  ['ARG URL', 'ARG URL'],
  ['arg A="b URL" \\\n  # why\n  URL=other MODE', 'ARG URL, MODE'],
  ['ARG MODE=production\nFROM base\nARG MODE', undefined],
  ['ARG GIVEN\nARG A="b URL"\n# ARG URL\nRUN echo \\\n ARG URL', undefined],
])('%j warns of %p', (text, expected) => {
  const dir = tree({ Dockerfile: text })
  const inputs = buildInputsOf({ buildArg: ['GIVEN=1'] }, {})
  const config = { URL: 'u', MODE: 'production', GIVEN: '2' }
  const [warning] = buildWarnings(
    { ...inputs, owner: '', image: 'a', dir, file: 'Dockerfile' },
    { config, last: undefined },
  )
  expect(warning?.match(/ARG [A-Z, ]*[A-Z]/)?.[0]).toBe(expected)
})
