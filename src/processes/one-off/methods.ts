/** The peer methods of `fnd exec` and `fnd enter`. */
import * as is from '../../base/shape.ts'
import { inBoth, inHead } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import { PeerDownload } from '../../cluster/link/peer-stream.ts'
import type { EnterRequest, ExecInput, ExecRequest } from '../../wire/exec.ts'
import type { Candidate } from '../enter/choose.ts'

const isTerminal = is.objectOf<NonNullable<ExecRequest['terminal']>>({
  rows: is.count,
  columns: is.count,
  type: is.optional(is.text),
})

/** Starts a one-off command on another node. The body holds its events as JSON lines. */
export const execStartMethod = new PeerDownload('exec.start', {
  request: is.objectOf<ExecRequest>({
    fnId: is.text,
    mayWait: is.optional(is.boolean),
    command: is.array(is.text),
    terminal: is.optional(isTerminal),
  }),
  response: is.unknown,
})

/** An older node would ignore a new field of `exec.start`, and start a second container. */
export const enterMethod = new PeerDownload('exec.enter', {
  request: is.objectOf<EnterRequest>({
    fnId: is.text,
    command: is.optional(is.array(is.text)),
    user: is.optional(is.text),
    workdir: is.optional(is.text),
    terminal: is.optional(isTerminal),
  }),
  response: is.unknown,
})

/** `startsOn` is the node that starts the service if it has scaled to zero. */
const isContainersRequest = is.object({ fnId: is.text, startsOn: is.optional(is.count) })
export type ContainersRequest = is.Infer<typeof isContainersRequest>

/** Returns the node's best container of a service, if it has one. */
export const containersMethod = new PeerMethod('exec.containers', {
  request: inHead(isContainersRequest),
  response: inHead(
    is.array(
      is.objectOf<Candidate>({ isReady: is.boolean, isLeaving: is.boolean, createdMs: is.number }),
    ),
  ),
})

const isInput = is.objectOf<ExecInput>({
  offset: is.number,
  data: is.optional(is.text),
  end: is.optional(is.boolean),
  terminal: is.optional(is.object({ rows: is.number, columns: is.number })),
})

/** Passes input to the node that runs a one-off command. */
export const execInputMethod = new PeerMethod('exec.input', {
  request: inBoth(is.object({ fnId: is.text, id: is.text }), isInput),
  response: inHead(is.number),
})
