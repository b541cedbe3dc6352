/**
 * Makes runtimes write each line at once, though their stdout is a pipe. A terminal would do that
 * for all of them, but would also turn on colours and change the format of loggers.
 */
import { existsSync } from 'node:fs'

/** Ruby has no option for unbuffered output, but it can preload a file. */
export const rubySource = 'STDOUT.sync = true\n'

const stdbufPaths = ['libexec', 'lib'].map(dir => `/usr/${dir}/coreutils/libstdbuf.so`)

/** `rubyPath` holds `rubySource`, as the program sees it. */
export function unbufferedEnv(rubyPath: string): Record<string, string> {
  const stdbuf = stdbufPaths.find(existsSync)
  const glibc = {
    // musl would fail to link the library. Only glibc expands $LIB, so musl finds no file.
    LD_PRELOAD: `/$LIB/../../..${stdbuf}`,
    _STDBUF_O: 'L',
    // AddressSanitizer refuses to start behind a preloaded library.
    ASAN_OPTIONS: 'verify_asan_link_order=0',
  }
  return {
    PYTHONUNBUFFERED: '1',
    PERL5OPT: '-M5;$|=1',
    // RUBYOPT has no quoting.
    ...(/\s/.test(rubyPath) ? {} : { RUBYOPT: `-r${rubyPath}` }),
    ...(stdbuf === undefined ? {} : glibc),
  }
}
