/** Decides which entry point runs the commands of an image. Pure. */

/** The value of `--entrypoint` that runs commands directly. */
export const noEntryPoint = 'none'

export interface ImageProgram {
  readonly entrypoint: readonly string[]
  readonly cmd: readonly string[]
}

/** In an image without `CMD`, the entry point is usually the program, so a command replaces it. */
export function replacesEntryPoint(line: string, { cmd }: ImageProgram): boolean {
  return cmd.length === 0 && /^\s*[^\s-]/.test(line)
}

/** Undefined unless commands bypass an entry point without `--entrypoint` having asked for it. */
export function skippedEntryPointText(
  commands: Readonly<Record<string, string>>,
  image: ImageProgram,
): string | undefined {
  const skipping = Object.entries(commands).filter(([, line]) => replacesEntryPoint(line, image))
  if (image.entrypoint.length === 0 || skipping.length === 0) return undefined
  const words = image.entrypoint.join(' ')
  const types = skipping.map(([type]) => type).join(', ')
  const value = /^[\w./-]+$/.test(words) ? words : '<command>'
  return (
    `its entry point ${JSON.stringify(words)} is skipped for ${types}, because it has no CMD; ` +
    `pass --entrypoint ${value} to use it, or --entrypoint ${noEntryPoint} to confirm ` +
    '(in YAML: service_entrypoint)'
  )
}
