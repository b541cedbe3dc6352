/** Types shared by the formats that use stdin and stdout. */
import type { Exit } from '../../driver.ts'

/** Both streams of a container that are not its log; stdout is without Docker's frames. */
export interface Stdio {
  readonly stdin: {
    /** Resolves when there is room for more; rejects when the container does not read any more. */
    write(bytes: Uint8Array): Promise<void>
    end(): void
  }
  readonly stdout: ReadableStream<Uint8Array>
}

/** For the format `default`. */
export interface OneShot {
  /**
   * Creates, attaches to and starts a container for one call. Kills it when the signal fires.
   * Rejects with `FndError`, after cleaning up. `exited` never rejects.
   */
  run(
    env: Readonly<Record<string, string>>,
    signal: AbortSignal,
  ): Promise<Stdio & { readonly exited: Promise<Exit> }>
}

/** The container exited, or closed one of its streams, during a call. */
export class ContainerGone extends Error {
  override readonly name = 'ContainerGone'
}

/** The exchange was aborted: the caller disconnected, or a limit was exceeded. */
export class CallerGone extends Error {
  override readonly name = 'CallerGone'
}
