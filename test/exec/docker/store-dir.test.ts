import { expect, test } from 'bun:test'
import { imageDirOf } from '../../../src/exec/docker/images/store-dir.ts'
import { InProcessWorkspace } from '../../deploy/in-process-workspace.ts'

const socket = '/run/containerd/containerd.sock'
const config = '/etc/containerd/config.toml'
const usual = {
  rootDir: '/docker',
  isRootless: false,
  hasContainerdStore: true,
  containerdSocket: socket,
}

test.each([
  ['the classic store', { hasContainerdStore: false }, {}, '/docker'],
  ["the machine's containerd", {}, {}, '/var/lib/containerd'],
  ['a broken configuration', {}, { [config]: 'version = = 2' }, '/var/lib/containerd'],
  ['a moved containerd', {}, { [config]: 'version = 2\nroot = "/big"' }, '/big'],
  [
    "a plugin's root",
    {},
    { [config]: '#root = "/a"\n[plugins.a]\nroot = "/b"' },
    '/var/lib/containerd',
  ],
  [
    "Docker's own containerd",
    { containerdSocket: '/run/docker/containerd/containerd.sock' },
    {},
    '/docker',
  ],
  [
    'Docker 26 beside containerd',
    { containerdSocket: undefined },
    { [socket]: '' },
    '/var/lib/containerd',
  ],
  ['Docker 26 alone', { containerdSocket: undefined }, {}, '/docker'],
])('the directory of images with %s', (_, facts, files, expected) => {
  using machine = new InProcessWorkspace({ url: '', root: '' }, files)
  expect(imageDirOf({ ...usual, ...facts }, machine.dir)).toBe(expected)
})
