/** An access rule of another platform, which the deployed code would lose. */
export interface DroppedRule {
  /** Absolute in the bundler. In a manifest, it is relative to the deployed directory. */
  readonly file: string
  /** A path of a site that the rule protects. Undefined if it protects the code as a whole. */
  readonly path?: string | undefined
  /** How to keep the check, if there is a way. */
  readonly fix?: string | undefined
}

export interface WithDroppedRule {
  /** Code with such a rule may be served only to callers with a credential. */
  readonly droppedRule?: DroppedRule
}

export function describeDroppedRule({ file, path }: DroppedRule): string {
  return `${file} may keep visitors from ${path ?? 'this code'}, but fnd does not apply that file`
}

/** The changes to the project after which its code may be public. */
export function fixesOf({ path, fix }: DroppedRule): string[] {
  return [
    ...(fix === undefined ? [] : [fix]),
    ...(path === undefined ? [] : ['name the protected files in .fndignore']),
  ]
}
