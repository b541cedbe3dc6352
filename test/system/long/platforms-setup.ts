import { sharedFnd } from '../../e2e/fnd.ts'
import { deployFiles, type Files } from '../../e2e/project.ts'

export const fnd = sharedFnd({ FND_HOT_START_TIMEOUT_MSECS: '60000' })
export let count = 0

/** Writes the files to a new directory, and deploys that directory or `file` in it. */
export function deploy(code: string | Files, file = '', ...flags: string[]): Promise<string> {
  count += 1
  const given = Object.entries(typeof code === 'string' ? { 'main.ts': code } : code)
  const files = Object.fromEntries(given.map(([name, text]) => [`p${count}/${name}`, text]))
  return deployFiles(fnd, files, `p${count}/${file}`, '--app', `p${count}`, ...flags)
}

export async function fetchText(url: string, json?: unknown): Promise<string> {
  const post = { method: 'POST', headers: { 'content-type': 'application/json' } }
  return (
    await fetch(url, json === undefined ? {} : { ...post, body: JSON.stringify(json) })
  ).text()
}
