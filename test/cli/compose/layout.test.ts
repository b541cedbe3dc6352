import { expect, test } from 'bun:test'
import { notePrivateFiles } from '../../../src/cli/compose/mounts/private-files.ts'
import type { FileModes } from '../../../src/model/images/file-modes.ts'
import { read, withWeb } from './read.ts'

const filesOf = (paths: string) => Object.fromEntries(paths.split(' ').map(path => [path, '']))

test.each([
  ['only placeholders', 'data/a/b/.gitkeep data/c/.DS_Store', 'a a/b c'],
  ['the files of a local run', 'data/a/b/.gitignore data/a/b/x data/c/x data/d/.DS_Store', 'a a/b'],
  ['a database', 'data/PG_VERSION data/pg_wal/.gitkeep', ''],
  ['a database beside a folder', 'data/db/ibdata1 data/db/a/.keep data/up/.keep', 'up'],
])('the subfolders of a volume whose local folder has %s', (_name, paths, expected) => {
  const volumes = new Set(['folder.data'])
  const { fields } = withWeb('volumes: [./data:/data]', filesOf(paths), '', { volumes }).fn()
  expect(Object.keys(fields.volume_subfolders?.['/data'] ?? {}).join(' ')).toBe(expected)
  expect(fields.files).toBeUndefined()
})

test('a subfolder keeps its access, and none is created below another mount', () => {
  const compose = 'services: {web: {image: site, volumes: [./data:/data, /data/own]}}'
  const files = { ...filesOf('data/open/.keep data/own/a/.keep'), 'compose.yaml': compose }
  const { fields } = read(files, { stats: { 'data/open': { mode: 0o777 } } }).fn()
  expect(fields.volume_subfolders).toEqual({ '/data': { open: { mode: '777' } } })
})

function withSecret(keys: string) {
  const top = 'secrets: {word: {file: word}}'
  const result = withWeb(`secrets: [{source: word, ${keys}}]`, { word: 'a' }, top)
  return { ...result, stated: result.fn().fields.file_modes?.['/run/secrets/word'] }
}

test.each(['0440', '0o440', '288', '"0440"', '"440"', '"0o440"', `"\${MODE:-0440}"`])(
  'the mode %s is 0440',
  text => {
    const { stated, notes } = withSecret(`mode: ${text}, uid: "103"`)
    expect(stated).toEqual({ mode: '440', owner: '103:0', exact: true })
    expect(notes).not.toContain('warning')
  },
)

test('a mistake in a mode or an owner is pointed out', () => {
  expect(withSecret('mode: 400').notes).toContain('is the decimal number 400, which means 0620')
  expect(withSecret('mode: 600').refusals.join()).toContain('means 01130, which is above 0777')
  expect(withSecret('uid: www').refusals.join()).toContain('uid must be a whole number')
  expect(withSecret('mode: rw').refusals.join()).toContain('must be an octal mode')
})

test.each([
  ['mode: 0440', {}, true],
  ['mode: 0440', { mode: '444', exact: true }, true],
  ['mode: 0440', { mode: '440', exact: true }, false],
  ['mode: 0440, uid: "33"', {}, false],
  ['mode: 0444', {}, false],
])('whether a secret with %s, formerly %j, needs advice on uid', (keys, former, isAdvised) => {
  const { stack, project } = withSecret(keys)
  notePrivateFiles(stack, project, {
    fileModes: new Map([['web', { '/run/secrets/word': former }]]),
  })
  expect([...stack.reading.notes].join().includes('set the uid of its entry')).toBe(isAdvised)
})

test('a key that was readable becomes private, and only that deploy names it', () => {
  const compose = 'services: {web: {image: site, volumes: [./db.key:/db.key:ro]}}'
  const deploy = (present: FileModes) => {
    const files = { 'compose.yaml': compose, 'db.key': 'a' }
    const { stack, project, fn } = read(files, { stats: { 'db.key': { mode: 0o600 } } })
    notePrivateFiles(stack, project, { fileModes: new Map([['web', present]]) })
    return { modes: fn().fields.file_modes ?? {}, notes: [...stack.reading.notes].join() }
  }
  const first = deploy({})
  expect(first.modes['/db.key']?.mode).toBe('600')
  expect(first.notes).toContain('only the owner can read /db.key')
  expect(deploy(first.modes).notes).not.toContain('only the owner')
})
