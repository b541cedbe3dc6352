import { failure, refusal, sample } from './support/observe.js'

const message = error => error.message

function commented() {
  /* Some template tags and injectors read this. */
  return 1 + 2
}

export default sample({
  patternOnHugeText: () => refusal(() => /^(?:[a-z]|\d)*!/.test(`${'a1'.repeat(1e7)}!`)),
  patternOnLongText: () => [/^(?:[a-z]|\d)*!/.test(`${'a1'.repeat(1e5)}!`)],
  jsonErrorMessage: () => failure(() => JSON.parse(''), message),
  typeErrorMessage: () => failure(() => Object.entries(null), message),
  functionSource: () => [`${commented}`.includes('injectors')],
  clonedCause: () => [structuredClone(new Error('outer', { cause: 'inner' })).cause ?? 'lost'],
  stackBeginsWithMessage: () => new RangeError('too far').stack.split('\n')[0],
  stableSort: () => ['bb', 'a', 'cc', 'd', 'aa'].sort((one, other) => one.length - other.length),
  booleanComparator: () => [3, 1, 2].sort((one, other) => one > other),
  largePower: () => [10 ** Number('308') === 1e308],
})
