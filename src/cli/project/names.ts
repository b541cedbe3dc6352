/** Reads which names a project would deploy, for commands that run before its first deploy. */
import { dirname } from 'node:path'
import { appFileAbove, funcFileIn } from './find.ts'
import { loadProject } from './load.ts'

/**
 * The services and functions that the project around `dir` deploys to the app, in any stage.
 * Undefined if there is no such project. One that names no app fits any that `exists`.
 */
export function namesInProject(dir: string, app: string, exists: boolean): string[] | undefined {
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
