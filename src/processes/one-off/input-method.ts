import * as is from '../../base/shape.ts'
import { inBoth, inHead } from '../../cluster/link/formats.ts'
import { PeerMethod } from '../../cluster/link/peer-method.ts'
import type { ExecInput } from '../../wire/exec.ts'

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
