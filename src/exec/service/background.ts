/**
 * Shell scripts that run their arguments, and then wait for the processes that those have left in
 * the background. A sandbox or a container ends with its first process, which would kill them.
 */

/** Signal 0 only tests, and -1 stands for all of a namespace but its init and the caller. */
const othersInNamespace = 'kill -0 -1 2>/dev/null'
const marker = 'FND_RUN="$$.$FN_CALL_ID"'
const findMarked = `grep -qsF ${marker} /proc/[0-9]*/environ`

/** In an image without `sleep`, the run fails instead of spinning. */
function thenWaitWhile(condition: string): string {
  return `fnd_code=$?
if ${condition}; then
  [ "$fnd_stopped" ] || echo 'fnd: waiting for the background processes of the command' >&2
  while ${condition}; do sleep 1; [ $? != 127 ] || exit 127; done
fi
exit $fnd_code`
}

export const backgroundWaits = {
  /** fnd signals the whole process group, so this shell only has to outlast the signal. */
  namespace: `trap fnd_stopped=1 TERM; "$@"; ${thenWaitWhile(othersInNamespace)}`,
  /**
   * Without a pid namespace, a variable marks the processes. A process shows no variables during
   * its `exec`, so the search is repeated after a pause.
   */
  host: `trap fnd_stopped=1 TERM; ${marker} "$@"
${thenWaitWhile(`${findMarked} || { sleep 0.5; ${findMarked}; }`)}`,
  /** Docker signals only this shell, whose trap a command in the foreground would delay. */
  container: `trap 'trap "" TERM; fnd_stopped=1; kill -TERM 0' TERM
exec "$@" & wait $!; ${thenWaitWhile(othersInNamespace)}`,
} as const
