import type { Message } from '../../src/webhook/message.ts'

/** Stands in for a chat server. Like some of them, it quotes the URL in its responses. */
export class Receiver implements AsyncDisposable {
  readonly messages: Message[] = []
  status = 200
  authorization: string | null = null
  contentType: string | null = null
  readonly #server = Bun.serve({
    hostname: '127.0.0.1',
    port: 0,
    fetch: async request => {
      const message = (await request.json()) as Message
      this.authorization = request.headers.get('authorization')
      this.contentType = request.headers.get('content-type')
      if (this.status === 200) this.messages.push(message)
      return new Response(request.url, { status: this.status })
    },
  })
  readonly url = `${this.#server.url}hooks/SECRET-HOOK`

  /** `+code` for each warning that began, and `-code` for each that ended. */
  get events(): string[] {
    return this.messages.flatMap(({ began, ended }) => [
      ...began.map(({ code }) => `+${code}`),
      ...ended.map(({ code }) => `-${code}`),
    ])
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#server.stop(true)
  }
}
