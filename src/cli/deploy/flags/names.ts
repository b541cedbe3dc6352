/** The names of the app and the function of a deploy that has no project file. */
import { statSync } from 'node:fs'
import { basename, dirname, extname, resolve } from 'node:path'
import { lostLetterWarnings } from '../../flags/input-warnings.ts'

/** Returns the app and function names: from the flags, or else from the path or the image. */
export function namesOf(
  path: string,
  options: { readonly app?: string; readonly name?: string; readonly image?: string },
  warn?: (text: string) => void,
): { app: string; name: string } {
  if (options.image !== undefined) {
    const repository = options.image.replace(/@.*$/, '').replace(/:[^:/]*$/, '')
    return { app: options.app ?? 'default', name: options.name ?? nameFrom(basename(repository)) }
  }
  const isDir = statSync(path, { throwIfNoEntry: false })?.isDirectory() === true
  const full = resolve(path)
  const stem = basename(full, isDir ? '' : extname(full))
  // For a generic name such as `shop/index.ts`, the directory names the function.
  const isGeneric = !isDir && /^(index|main|func|mod)$/.test(nameFrom(stem))
  const source = isGeneric ? basename(dirname(full)) : stem
  const derive = (flag: string) => {
    const name = nameFrom(source)
    for (const text of lostLetterWarnings(source, name, `choose one with ${flag}`)) warn?.(text)
    return name
  }
  return {
    app: options.app ?? (isDir ? derive('--app') : 'default'),
    name: options.name ?? derive('--name'),
  }
}

/** Replaces everything except letters, digits, `_` and `-` by `-`. */
export function nameFrom(text: string): string {
  const name = text.replace(/[^A-Za-z0-9_-]+/g, '-').replace(/^-+|-+$/g, '')
  return name === '' ? 'default' : name
}
