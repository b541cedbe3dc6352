/**
 * The scripts get their candidates from `fnd complete`. They pass the typed words as arguments,
 * never through `eval`, so that pressing TAB cannot run a half-typed `$(...)`.
 */
const bash = `# bash completion for fnd; load it with: source <(fnd completion bash)
_fnd_complete() {
  local line then=:space fnd=\${COMP_WORDS[0]/#\\~/$HOME}
  local words=("\${COMP_WORDS[@]:1:COMP_CWORD}") quote=\${COMP_WORDS[COMP_CWORD]:0:1}
  COMPREPLY=()
  while IFS= read -r line; do
    case $line in
      :*) then=$line ;;
      *)
        line=\${line%%$'\\t'*}
        # bash inserts a candidate as it is, so it must be quoted like the word that it completes.
        case $quote in
          \\') ;;
          \\") line=\${line//\\$/\\\\\\$} ;;
          *) printf -v line %q "$line" ;;
        esac
        COMPREPLY+=("$line")
        ;;
    esac
  done < <("$fnd" complete -- "\${words[@]//[\\\\\\'\\"]/}" 2>/dev/null)
  if [[ $then == :files ]]; then
    compopt -o default 2>/dev/null
    COMPREPLY=()
  elif [[ $then == :more ]]; then
    compopt -o nospace 2>/dev/null
  fi
}
complete -F _fnd_complete fnd
`

const zsh = `#compdef fnd
# zsh completion for fnd; load it with: source <(fnd completion zsh)
_fnd() {
  local -a lines items
  local line then=:space fnd=\${words[1]/#\\~/$HOME}
  lines=("\${(@f)$("$fnd" complete -- "\${(@Q)words[2,CURRENT]}" 2>/dev/null)}")
  for line in "\${lines[@]}"; do
    case $line in
      :*) then=$line ;;
      ?*) items+=("\${\${line%%$'\\t'*}//:/\\\\:}:\${line#*$'\\t'}") ;;
    esac
  done
  case $then in
    :files) _files ;;
    :more) _describe -t values fnd items -S '' ;;
    *) _describe -t values fnd items ;;
  esac
}
if [[ $funcstack[1] == _fnd ]]; then
  _fnd "$@"
else
  (( $+functions[compdef] )) || { autoload -Uz compinit && compinit -i }
  compdef _fnd fnd
fi
`

const fish = `# fish completion for fnd; put it into ~/.config/fish/completions/fnd.fish
function __fnd_complete
    set -l typed (commandline -opc)
    set -l current (commandline -ct)
    set -l lines (fnd complete -- $typed[2..-1] "$current" 2>/dev/null)
    test (count $lines) -gt 0; or return
    if test "$lines[-1]" = ':files'
        __fish_complete_path "$current"
    else if test (count $lines) -gt 1
        printf '%s\\n' $lines[1..-2]
    end
end
complete -c fnd -f
complete -c fnd -a '(__fnd_complete)'
`

export const completionScripts = { bash, zsh, fish } as const
