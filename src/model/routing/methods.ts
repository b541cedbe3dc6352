/** A trigger's HTTP methods. `apply` reads them, to decide whether triggers may share a source. */
import type { Annotations } from '../objects.ts'

/** The methods that the servers of Bun and Node accept; they close the connection on others. */
export const knownMethods: ReadonlySet<string> = new Set(
  `ACL BIND CHECKOUT COPY DELETE GET HEAD LINK LOCK M-SEARCH MERGE MKACTIVITY MKCALENDAR
  MKCOL MOVE NOTIFY OPTIONS PATCH POST PROPFIND PROPPATCH PURGE PUT QUERY REBIND REPORT SEARCH
  SOURCE SUBSCRIBE TRACE UNBIND UNLINK UNLOCK UNSUBSCRIBE`.split(/\s+/),
)

/** The methods that a trigger accepts. */
export const methodsSetting = 'fnd.io/methods'

/** Whether both triggers accept some method. A trigger that accepts GET also accepts HEAD. */
export function methodsOverlap(one: Annotations, other: Annotations): boolean {
  const [these, those] = [acceptedMethods(one), acceptedMethods(other)]
  return these === undefined || those === undefined || these.some(name => those.includes(name))
}

/** Undefined means all methods. Never throws, because `apply` calls it. */
function acceptedMethods(annotations: Annotations): readonly unknown[] | undefined {
  try {
    const methods: unknown = JSON.parse(annotations[methodsSetting] ?? 'null')
    if (!Array.isArray(methods)) return undefined
    return methods.includes('GET') ? [...methods, 'HEAD'] : methods
  } catch {
    return undefined
  }
}
