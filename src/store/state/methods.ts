/** The one setting that `apply` reads: it decides whether triggers may have the same source. */
import type { Annotations } from './objects.ts'

/** Which methods an address takes. */
export const methodsSetting = 'fnd.io/methods'

/** Whether some method is taken by both triggers. One that takes GET takes HEAD too. */
export function methodsOverlap(one: Annotations, other: Annotations): boolean {
  const [these, those] = [methodsTaken(one), methodsTaken(other)]
  return these === undefined || those === undefined || these.some(name => those.includes(name))
}

/** Undefined: all. `apply` asks this, and so it throws on no text. */
function methodsTaken(annotations: Annotations): readonly unknown[] | undefined {
  try {
    const methods: unknown = JSON.parse(annotations[methodsSetting] ?? 'null')
    if (!Array.isArray(methods)) return undefined
    return methods.includes('GET') ? [...methods, 'HEAD'] : methods
  } catch {
    return undefined
  }
}
