/** Names the tokens that were made with a token, for a message. */
export function namesOfCreated(created?: {
  readonly tokens: readonly string[]
  readonly join_tokens: readonly string[]
}): string[] {
  return created ? [...created.tokens, ...created.join_tokens.map(id => `join token ${id}`)] : []
}
