/** Decides which processes of a container belong to a command of `fnd enter`. Pure. */

export interface ProcessFacts {
  readonly pid: number
  readonly parentPid: number
  readonly session: number
  /** Whether the process's environment has the variable that marks the command. */
  readonly isMarked: boolean
}

/**
 * A process can lose its parent, leave its session or clear its variables, but rarely does all
 * three. `sessions` are those that the command is known to have had. Each exec begins a session, so
 * the session of the container's first process is never the command's.
 */
export function membersOf(
  all: readonly ProcessFacts[],
  initPid: number,
  sessions: ReadonlySet<number>,
): ProcessFacts[] {
  const initSession = all.find(({ pid }) => pid === initPid)?.session
  const others = all.filter(({ session }) => session !== initSession)
  const pids = new Set<number>()
  const known = new Set(sessions)
  for (let before = -1; before !== pids.size;) {
    before = pids.size
    for (const { pid, parentPid, session, isMarked } of others) {
      if (!isMarked && !known.has(session) && !pids.has(parentPid)) continue
      pids.add(pid)
      known.add(session)
    }
  }
  return others.filter(({ pid }) => pids.has(pid))
}

/**
 * The search of `membersOf` as a script for the container's shell, without the rule for parents.
 * The arguments are the marker, the known sessions and the signals. The script prints `session N`
 * for each process that it finds. It uses only built-in commands, and relies on `read` dropping the
 * NUL bytes between variables.
 */
export const signalScript = `marker=$1 sessions=$2 signals=$3
inspect() { read -r stat 2>/dev/null <"$1/stat" && set -- \${stat##*) } && state=$1 session=$4; }
is_marked() {
  while read -r text || [ "$text" ]; do
    case $text in *"$marker"*) return 0 ;; esac
  done <"$1/environ"
  return 1
}
inspect /proc/1 && init=$session
for dir in /proc/[0-9]*; do
  is_marked "$dir" 2>/dev/null && inspect "$dir" && sessions="$sessions $session"
done
for dir in /proc/[0-9]*; do
  inspect "$dir" && [ "$state" != Z ] && [ "$session" != "$init" ] || continue
  case " $sessions " in *" $session "*) echo "session $session" ;; *) continue ;; esac
  for signal in $signals; do kill -s "$signal" "\${dir#/proc/}" 2>/dev/null; done
done
echo done`
