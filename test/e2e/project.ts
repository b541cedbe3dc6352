/** Deploys source files with the compiled command line; they may use this repository's packages. */
import { existsSync, readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { writeFiles } from '../files.ts'
import { binary, type Fnd } from './fnd.ts'

const root = join(import.meta.dir, '../..')

export type Files = Readonly<Record<string, string | Uint8Array>>

/** Returns the code blocks of a page, keyed by the file name in their first line. */
export function examplesOf(page: string): Map<string, string> {
  const text = readFileSync(join(root, page), 'utf8')
  const blocks = text.matchAll(/^```\w+\n(?:\/\/|#) (\S+)\n([\s\S]*?)^```/gm)
  return new Map([...blocks].map(([, name = '', code = '']) => [name, code]))
}

/** Writes the files and runs `fnd deploy`. Resolves to the URL, or rejects with the output. */
export async function deployFiles(fnd: Fnd, files: Files, ...args: string[]): Promise<string> {
  const cwd = join(fnd.dir, 'project')
  writeFiles(cwd, files)
  const modules = join(cwd, 'node_modules')
  if (!existsSync(modules)) symlinkSync(join(root, 'node_modules'), modules)
  const { url } = JSON.parse(await command(fnd, 'deploy', '--json', ...args))
  return fnd.url + new URL(url).pathname
}

/** The id of a function in the app `default`. */
export async function fnIdOf(fnd: Fnd, name: string): Promise<string> {
  const query = `app_id=${await fnd.appId('default')}&name=${name}`
  return (await fnd.api('GET', `/v2/fns?${query}`)).items[0].id
}

/** Runs a command in the project. Resolves to its output, or rejects with it. */
export async function command(fnd: Fnd, ...args: string[]): Promise<string> {
  const options = { cwd: join(fnd.dir, 'project'), env: fnd.environment, stderr: 'pipe' } as const
  const child = Bun.spawn([binary, ...args, '--url', fnd.url], options)
  const [out, output] = await Promise.all([child.stdout.text(), child.stderr.text()])
  if ((await child.exited) !== 0) throw new Error(out + output)
  return out
}
