/**
 * The oldest release that this fnd works together with, as a peer, a client or a server. Each
 * release raises it to the one before. Live code assumes this command version, because a cluster
 * below it serves nothing. Stored data of all releases still opens.
 */
export const floor = { release: '0.9.0', commandVersion: 12 } as const
