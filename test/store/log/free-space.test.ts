import { expect, test } from 'bun:test'
import { FreeSpace } from '../../../src/store/log/free-space.ts'

const mib = 1024 * 1024
const min = 64 * mib

class Disk {
  freeBytes = 100 * mib
  checks = 0
  readonly room = new FreeSpace(min, () => {
    this.checks += 1
    return this.freeBytes
  })
}

test('a filesystem with free space is checked every 100 ms', () => {
  const disk = new Disk()
  for (let nowMs = 0; nowMs < 1000; nowMs += 10) expect(disk.room.has(min, nowMs)).toBe(true)
  expect(disk.checks).toBe(10)
})

test('a full filesystem is detected within 100 ms', () => {
  const disk = new Disk()
  expect(disk.room.has(min, 0)).toBe(true)
  disk.freeBytes = 10
  expect(disk.room.has(min, 100)).toBe(false)
})

test('a full filesystem is checked every time, so recovery is detected at once', () => {
  const disk = new Disk()
  disk.freeBytes = min - 1
  expect([0, 1, 2].map(nowMs => disk.room.has(min, nowMs))).toEqual([false, false, false])
  disk.freeBytes = min
  expect(disk.room.has(min, 2)).toBe(true)
})

test('the same free space may satisfy one minimum and not another', () => {
  const disk = new Disk()
  disk.freeBytes = min / 2
  expect(disk.room.has(min / 4, 0)).toBe(true)
  expect(disk.room.has(min, 0)).toBe(false)
  expect(disk.room.has(min / 4, 0)).toBe(true)
})

test.each([
  ['many small entries', 1, 300],
  ['one that is large', 1, 3 * mib],
])('%s never use a sixteenth of the reserve between two checks', (_, entries, bytes) => {
  const disk = new Disk()
  let sinceCheck = 0
  for (let write = 0; write < 500; write++) {
    const { checks } = disk
    expect(disk.room.has(min, 0)).toBe(true)
    if (disk.checks > checks) sinceCheck = 0
    expect(sinceCheck).toBeLessThan(min / 16)
    disk.room.spend(entries, bytes)
    sinceCheck += bytes * 2
  }
  expect(disk.checks).toBeGreaterThan(1)
})

test('an explicit refresh counts as a check', () => {
  const disk = new Disk()
  expect(disk.room.refresh(0)).toBe(disk.freeBytes)
  expect(disk.room.has(min, 1)).toBe(true)
  expect(disk.checks).toBe(1)
})

test('bytes written since the last check do not count as free', () => {
  const disk = new Disk()
  disk.freeBytes = min + 10
  expect(disk.room.has(min, 0)).toBe(true)
  disk.room.spend(1, 100)
  disk.freeBytes = min - 90
  expect(disk.room.has(min, 1)).toBe(false)
})
