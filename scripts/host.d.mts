export function bunFiles(platform: string, arch: string, isMusl: boolean): string[]
export function npmLaunch(
  args: readonly string[],
  platform: string,
): { file: string; args: readonly string[]; shell: boolean }
export function signalsToForward(platform: string, hasTerminal: boolean): NodeJS.Signals[]
export function linuxAdvice(script: 'start' | 'test', platform: string): string | undefined
