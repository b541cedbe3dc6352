/** Tells the connections of apps from those of the host's own programs. Both come from loopback. */
import { SyscallError } from '../../../linux/errors.ts'
import { ownersOfTcpSockets } from '../../../linux/tcp-sockets.ts'
import { isAppUid, readIdMaps } from '../uids.ts'

/** False where apps have no uids of their own, or the kernel does not list its sockets. */
export function isConnectionOfApp(clientPort: number, serverPort: number): boolean {
  try {
    const maps = readIdMaps()
    return ownersOfTcpSockets(clientPort, serverPort).some(uid => isAppUid(uid, maps))
  } catch (error) {
    if (error instanceof SyscallError) return false
    throw error
  }
}
