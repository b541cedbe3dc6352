/** Reads which names a project would deploy, for commands that run before its first deploy. */
import { dirname } from 'node:path'
import { localDisk } from '../compose/disk.ts'
import { composeFilesIn } from '../compose/find.ts'
import { readStack } from '../compose/spec/stack.ts'
import { appFileAbove, funcFileIn } from './find.ts'
import { loadProject } from './load.ts'

/**
 * The services and functions that the project around `dir` deploys to the app, in any stage.
 * Undefined if there is no such project. One that names no app fits any that `exists`.
 */
export function namesInProject(dir: string, app: string, exists: boolean): string[] | undefined {
  return namesInOwnFormat(dir, app, exists) ?? namesInComposeFiles(dir, app, exists)
}

/** Any of the files may be deployed, with any profile, and to an app that exists with `--app`. */
function namesInComposeFiles(dir: string, app: string, exists: boolean): string[] | undefined {
  const input = { disk: localDisk(), env: {}, profiles: ['*'] }
  const stacks = composeFilesIn(dir).map(path => readStack({ ...input, paths: [path] }))
  if (!stacks.some(({ name }) => exists || name === app)) return undefined
  return [...new Set(stacks.flatMap(({ services }) => [...services.keys()]))]
}

function namesInOwnFormat(dir: string, app: string, exists: boolean): string[] | undefined {
  const file = appFileAbove(dir)
  if (file === undefined && funcFileIn(dir) === undefined) return undefined
  const root = file === undefined ? dir : dirname(file)
  // The deploy shows the warnings.
  const load = (stage?: string) =>
    loadProject(root, stage === undefined ? {} : { stage }, () => undefined)
  const plain = load()
  const all = [plain, ...[...plain.stageApps.keys()].map(load)]
  const own = all.filter(({ name }) => name === app)
  const fitting = own.length === 0 && exists && plain.fields.name === undefined ? all : own
  if (fitting.length === 0) return undefined
  return [...new Set(fitting.flatMap(({ fns }) => fns.map(({ name }) => name)))]
}
