/** Roles, and the form of the tokens that have them. */

export const roles = ['admin', 'deploy', 'invoke', 'read'] as const
export type Role = (typeof roles)[number]

/** Lets the gateway and secret scanners recognise a token. */
export const tokenPrefix = 'fndt_'
export const tokenPattern = /\bfndt_[\da-f]{64}\b/

export const commitHeader = 'fnd-git-commit'
/** How many milliseconds before this request the client began its deploy. */
export const deployAgeHeader = 'fnd-deploy-age'
/** The id of the lock that the request's deploy holds. */
export const deployIdHeader = 'fnd-deploy-id'
/**
 * The value of `deployIdHeader` in the first request for a lock, when the deploy has no id yet.
 * Sending it shows whether the header reaches the server.
 */
export const noDeployId = 'none'
export const commitPattern = /^[\da-f]{7,64}(?:-dirty)?$/

/** `read` and `invoke` do not include each other. */
export function includesRole(role: Role, needed: Role): boolean {
  return role === needed || role === 'admin' || (role === 'deploy' && needed !== 'admin')
}

/** Returns what is stored of a join token. Whoever holds the token can compute its id. */
export function joinTokenKeyOf(token: string): { readonly id: string; readonly sha256: string } {
  const sha256 = Bun.CryptoHasher.hash('sha256', token.trim(), 'hex')
  return { id: sha256.slice(0, 12), sha256 }
}

/** Marks the responses of fnd's own routes, so that a client can tell them from any others. */
export const clusterVersionHeader = 'fnd-cluster-version'

/** Marks the API's responses while the node has damaged rows, which lists leave out. */
export const damageHeader = 'fnd-data-damaged'
