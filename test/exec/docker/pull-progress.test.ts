import { expect, test } from 'bun:test'
import { PullProgress, progressText } from '../../../src/exec/docker/images/pull-progress.ts'

const mb = 1e6

test('sums the bytes of the layers that the daemon reports', () => {
  const progress = new PullProgress()
  const text = () => progressText(progress.now)
  expect(text()).toBe('the registry has not responded')
  progress.update({ status: 'Pulling from ada/hello', id: '1' })
  expect(text()).toBe('the registry has not responded')
  progress.update({ status: 'Already exists', id: 'a' })
  progress.update({ status: 'Pulling fs layer', id: 'b' })
  progress.update({ status: 'Pulling fs layer', id: 'c' })
  expect(text()).toBe('no bytes yet')
  const downloading = (id: string, current: number, total: number) =>
    progress.update({ status: 'Downloading', id, progressDetail: { current, total } })
  downloading('b', 4 * mb, 20 * mb)
  downloading('c', 30 * mb, 100 * mb)
  expect(text()).toBe('34 of 120 MB')
  expect(progress.now).toEqual({
    layers: 3,
    layersDone: 1,
    bytes: 120 * mb,
    bytesDone: 34 * mb,
  })
  progress.update({ status: 'Download complete', id: 'b' })
  expect(text()).toBe('50 of 120 MB')
  // Extraction counts from zero again, which must not reduce the downloaded bytes.
  progress.update({ status: 'Extracting', id: 'b', progressDetail: { current: 1, total: 20 * mb } })
  expect(text()).toBe('50 of 120 MB')
  progress.update({ status: 'Pull complete', id: 'b' })
  expect(progress.now.layersDone).toBe(2)
})

test('a layer of unknown size counts with the bytes received', () => {
  const progress = new PullProgress()
  const downloading = (current: number) =>
    progress.update({ status: 'Downloading', id: 'a', progressDetail: { current } })
  downloading(557_056)
  expect(progressText(progress.now)).toBe('557 kB so far')
  downloading(4 * mb)
  expect(progressText(progress.now)).toBe('4 MB so far')
  progress.update({ status: 'Download complete', id: 'a' })
  expect(progressText(progress.now)).toBe('4 of 4 MB')
})

test('messages without an id, or not about layers, are ignored', () => {
  const progress = new PullProgress()
  for (const message of [{}, { status: 'Digest: sha256:abc' }, { id: 'x', status: 'Waiting?' }]) {
    progress.update(message)
  }
  expect(progress.now).toEqual({ layers: 0, layersDone: 0, bytes: 0, bytesDone: 0 })
})

test('small images are shown in kilobytes', () => {
  expect(progressText({ layers: 1, layersDone: 0, bytes: 3400, bytesDone: 1200 })).toBe('1 of 4 kB')
})
