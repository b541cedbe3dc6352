/** Runs the reader on files in memory, which are in /shop. */
import { relative, resolve } from 'node:path'
import type { Access, Disk } from '../../../src/cli/compose/disk.ts'
import type { MountHistory } from '../../../src/cli/compose/mounts/sources.ts'
import { projectOf } from '../../../src/cli/compose/project.ts'
import { readStack, type StackInput } from '../../../src/cli/compose/spec/stack.ts'
import type { ProjectFn } from '../../../src/cli/project/load.ts'

export type Files = Readonly<Record<string, string | Uint8Array>>

/** By path. Other files belong to the user, and have the usual modes. */
type Stats = Readonly<Record<string, Partial<Access & { isLink: boolean }>>>

function diskOf(files: Files, stats: Stats = {}): Disk {
  const cwd = '/shop'
  const all = new Map(Object.entries(files).map(([name, text]) => [resolve(cwd, name), text]))
  const list: Disk['list'] = path => {
    const below = [...all.keys()].filter(one => one.startsWith(`${path}/`))
    const names = new Set(below.map(one => one.slice(path.length + 1).replace(/\/.*/, '')))
    return [...names].map(name => ({ name, isFolder: !all.has(`${path}/${name}`) }))
  }
  return {
    cwd,
    list,
    kindOf: path => (all.has(path) ? 'file' : list(path)?.length ? 'folder' : 'missing'),
    isLink: path => stats[relative(cwd, path)]?.isLink === true,
    accessOf(path) {
      const isFolder = !all.has(path)
      const access = {
        mode: isFolder ? 0o755 : 0o644,
        uid: 501,
        gid: 20,
        ...stats[relative(cwd, path)],
      }
      return { ...access, isFolder, isOwn: access.uid === 501 }
    },
    read(path) {
      const content = all.get(path)
      if (content === undefined) throw new Error('there is no such file')
      return Buffer.from(content)
    },
  }
}

export function read(
  files: Files,
  options: Partial<{ stats: Stats } & StackInput & MountHistory> = {},
) {
  const stack = readStack({
    paths: ['compose.yaml'],
    disk: diskOf(files, options.stats),
    env: {},
    ...options,
  })
  const project = projectOf(stack, {
    volumes: new Set(),
    uploads: new Set(),
    storedIn: new Map(),
    layouts: new Map(),
    ...options,
  })
  const fn = (name = 'web') => project.fns.find(one => one.name === name) as ProjectFn
  const { refusals, notes } = stack.reading
  return { stack, project, fn, refusals: [...refusals], notes: [...notes].join('\n') }
}

/** Reads a file with one service, which has these keys besides its image. */
export function withWeb(
  keys: string,
  files: Files = {},
  top = '',
  history?: Partial<MountHistory>,
) {
  return read(
    { ...files, 'compose.yaml': `services:\n  web: {image: site, ${keys}}\n${top}` },
    history,
  )
}
