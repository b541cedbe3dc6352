/** Characters that a URL escapes or rewrites, and segments that may be `.` or `..`. */
const unusualTarget = /[^\w!$%&()*+,./:;=?@[\]~-]|\/\.|\/%2[eE]/

/** Whether a URL leaves this path and query as they are. */
export function isOrdinaryTarget(target: string): boolean {
  return !unusualTarget.test(target)
}
