/** Calls that cannot be compared, because 0.8.0 varies, is wrong, or takes seconds. */
import { type Call, isBodyUnseen } from './calls.ts'

const sets = ({ order }: Call, name: string, value: string) =>
  order.headers.some(field => field[0] === name && field[1] === value)

const leftOut: Readonly<Record<string, (call: Call, sample: string) => boolean>> = {
  // These two end only when the server closes the idle connection.
  'a listener that sends less than its length': (call, sample) =>
    sample === 'listener' &&
    (sets(call, 'Content-Length', '999999') ||
      (sets(call, 'Content-Length', '3') && /none|empty/.test(call.order.body))),
  'a listener that ends with an interim status': ({ order }, sample) =>
    sample === 'listener' && order.status < 200 && order.status !== 101,
  // The server takes it for a tunnel, and the call lasts until its timeout.
  'Fn-Http-Method: CONNECT to an app or a listener': ({ headers }, sample) =>
    /^(?:app|listener)$/.test(sample) &&
    headers.some(field => field.join() === 'Fn-Http-Method,CONNECT'),
  // fnd guesses a type only if the whole body has arrived with the head.
  'an empty Content-Type on a body that may follow its head': (call, sample) =>
    sets(call, 'Content-Type', '') &&
    (sample === 'lambda-stream' || call.order.status !== 200 || /file|long/.test(call.order.body)),
  // The second time, 0.8.0 loses Fn-Http-Status and the headers of the FDK.
  'a response that is used twice, for a caller by id': ({ order, way }) =>
    order.result === 'reused' && way.startsWith('invoke'),
  // 0.9.0 passes that body on to a caller by id, and names its length to HEAD.
  'a Lambda handler that gives a body to a status without one': ({ order, way, method }, sample) =>
    (sample === 'lambda' ? [205] : sample === 'lambda-stream' ? [204, 205, 304] : []).includes(
      order.status,
    ) &&
    (method === 'HEAD' || way.startsWith('invoke')),
  // The head and the failure race each other.
  'a stream that fails when no caller reads it': call =>
    call.order.body === 'failing stream' && isBodyUnseen(call),
}

export function isLeftOut(call: Call, sample: string): boolean {
  return Object.values(leftOut).some(matches => matches(call, sample))
}
