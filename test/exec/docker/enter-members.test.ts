import { expect, test } from 'bun:test'
import { membersOf } from '../../../src/exec/docker/enter/members.ts'

const initPid = 10
const rows: [name: string, pid: number, parentPid: number, session: number, isMarked?: true][] = [
  ['init', 10, 1, 10],
  ['server', 11, 10, 10],
  ['backend in its own session', 12, 11, 12],
  ['health command', 13, 1, 13],
  ['grandchild, listed before its parent', 19, 22, 19],
  ['command without variables', 20, 1, 20],
  ['orphan in its session', 21, 10, 20],
  ['child in a new session', 22, 20, 22],
  ['daemon', 30, 10, 29, true],
  ['orphan of the daemon', 31, 10, 29],
]
const all = rows.map(([, pid, parentPid, session, isMarked = false]) => {
  return { pid, parentPid, session, isMarked }
})
const pidsOf = (...args: Parameters<typeof membersOf>) => membersOf(...args).map(({ pid }) => pid)

test('a command has the processes with its session, its marker or one of them as parent', () => {
  expect(pidsOf(all, initPid, new Set([20]))).toEqual([19, 20, 21, 22, 30, 31])
  expect(pidsOf(all, initPid, new Set())).toEqual([30, 31])
})

test('the session of the server is never taken for that of a command', () => {
  const marked = all.map(one => ({ ...one, isMarked: one.pid === 11 }))
  expect(pidsOf(marked, initPid, new Set([10]))).toEqual([])
})
