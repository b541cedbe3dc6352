import { expect, test } from 'bun:test'
import {
  type Admission,
  decideReadiness,
  type Findings,
  type ReadinessFacts,
  type Step,
} from '../../../src/exec/readiness/decide.ts'

const web: ReadinessFacts = {
  tcpPorts: [],
  opensAnyPort: false,
  namedPort: undefined,
  port: 80,
  hasHealthPath: false,
  hadTrigger: false,
  sharing: undefined,
  isStandby: false,
  predecessorSpokeHttp: undefined,
  found: { passedWaits: 0 },
}
const closed = { sharing: { atStart: false, now: false } }
const opened = { sharing: { atStart: false, now: true } }
const addressed = { hadTrigger: true, sharing: { atStart: true, now: true } }
const database = { tcpPorts: [5432] }
const worker = { opensAnyPort: true, ...closed }
const site = { opensAnyPort: true, namedPort: 80, ...addressed }
const published = { ...worker, namedPort: 80, isPortPublished: true }
/** Port 80 is in both `port` and `tcp`. */
const both = { tcpPorts: [80], namedPort: 80 }
const isPublic = { admitsVisitors: true }
const isPrivate = { admitsVisitors: false }

test.each<[string, Partial<ReadinessFacts>, string]>([
  ['a web service', {}, 'for-health'],
  ['a database', database, 'for-private-port for-health'],
  ['a site with any-port', { ...site, ...database }, 'for-private-port for-http-port for-health'],
  ['a service that names no port', worker, 'for-health until-settled for-health'],
])('the waits of %s', (_, facts, expected) => {
  const steps = [0, 1, 2, 3].map(
    passedWaits => decideReadiness({ ...web, ...facts, found: { passedWaits } }).do,
  )
  expect(steps.flatMap(step => step.match(/(?<=^wait-).*/) ?? []).join(' ')).toBe(expected)
})

test.each<[string, Partial<ReadinessFacts>, Partial<Findings>, Partial<Admission> | Step]>([
  ['a web service must respond', {}, {}, { ...isPublic, page: 'required' }],
  ['a database may have a page', database, {}, { do: 'look-for-http-port' }],
  ['one that has is public', database, { listensOnPort: true }, isPublic],
  ['one that has not is private', database, { listensOnPort: false }, isPrivate],
  ['a trigger opens no unnamed port', { ...worker, ...addressed }, {}, isPrivate],
  [
    'nor does a health path',
    { ...worker, hasHealthPath: true },
    {},
    { ...isPrivate, page: 'required' },
  ],
  ['a named port is probed', site, {}, { do: 'probe' }],
  ['a published one is not waited for', published, {}, { do: 'probe-while-busy' }],
  ['unless it has a host', { ...published, ...addressed }, {}, { do: 'probe' }],
  ['or has spoken HTTP', { ...published, predecessorSpokeHttp: true }, {}, { do: 'probe' }],
  ['a health path replaces the probe', { ...site, hasHealthPath: true }, {}, { page: 'required' }],
  [
    'a proxy need not have its page yet',
    site,
    { probe: 'http' },
    { ...isPublic, page: 'optional' },
  ],
  ['another protocol is final', site, { probe: 'other' }, { ...isPrivate, needsProbe: false }],
  ['a port that has closed again fails', site, { probe: 'refused' }, { do: 'fail-without-http' }],
  ['a slow site opens later', site, { probe: 'silent', laterProbe: 'http' }, isPublic],
  ['a shared port without a host is probed', { ...both, ...closed }, {}, { do: 'probe-briefly' }],
  ['a later host opens it', { ...both, ...opened }, { briefProbe: 'http' }, isPublic],
  ['but not for another protocol', { ...both, ...opened }, { briefProbe: 'other' }, isPrivate],
  // Each of the remaining rows was once decided wrongly.
  [
    'a rollout whose new port would take a site down must get a page',
    { ...site, isStandby: true },
    {},
    { page: 'required' },
  ],
  [
    'a port that 0.6.0 closed stays closed, also with the trigger of a restore',
    { ...both, hadTrigger: true },
    {},
    { ...isPrivate, page: 'none' },
  ],
  ['HTTP without a trigger is private', { ...site, ...closed }, { probe: 'http' }, isPrivate],
  ['a silent port with a host is private, and starts', site, { probe: 'silent' }, isPrivate],
  [
    'a shared port that got its host later is known as a site',
    { ...both, ...opened },
    { briefProbe: 'http' },
    { speaksHttp: true },
  ],
  [
    'a version that stops serving a shared port fails',
    { ...both, ...addressed, predecessorSpokeHttp: true },
    { probe: 'other' },
    { do: 'fail-without-http' },
  ],
  [
    'a rollback to a version without any-port opens /invoke, although it has no trigger',
    { namedPort: 80 },
    {},
    isPublic,
  ],
  [
    'a silent port that got its host later is not known as a site',
    { ...both, ...opened },
    { briefProbe: 'silent' },
    { speaksHttp: false },
  ],
  [
    'HTTP is demanded only of a shared port that has spoken it',
    { ...both, ...addressed, isStandby: true, predecessorSpokeHttp: false },
    { probe: 'silent' },
    { ...isPrivate, page: 'none' },
  ],
  [
    'a silent shared port is probed again before it has a host',
    { ...both, ...closed },
    { briefProbe: 'silent' },
    { ...isPrivate, needsProbe: true },
  ],
  [
    'a port that was silent at its last probe needs another before its successor starts',
    { ...both, ...opened },
    { briefProbe: 'silent', laterProbe: 'silent' },
    { speaksHttp: false, needsProbe: true },
  ],
])('%s', (_, facts, found, expected) => {
  expect(decideReadiness({ ...web, ...facts, found: { passedWaits: 9, ...found } })).toMatchObject(
    expected,
  )
})
