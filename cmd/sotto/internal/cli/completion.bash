# bash completion for sotto. The program itself supplies the candidates.
_sotto() {
	# bash splits words at = and : as well, so join the pieces that no space separates.
	local line=${COMP_LINE:0:COMP_POINT} words=() piece i
	for ((i = 0; i <= COMP_CWORD; i++)); do
		[[ $i == 0 || $line == [[:space:]]* ]] && words+=("")
		line=${line#"${line%%[![:space:]]*}"}
		piece=${line:0:${#COMP_WORDS[i]}}
		words[${#words[@]} - 1]+=$piece
		line=${line:${#piece}}
	done

	local kind candidate prefix=
	[[ $2 == -*=* ]] && prefix=${2%%=*}= # if COMP_WORDBREAKS has no =
	COMPREPLY=()
	{
		read -r kind
		while IFS=$'\t' read -r candidate _; do
			printf -v candidate %q "$candidate" # the name of a contact may have spaces
			COMPREPLY+=("$prefix$candidate")
		done
	} < <("${1/#\~/$HOME}" __complete "${words[@]:1}" 2>/dev/null)

	case $kind in
	files) compopt -o default ;;
	dirs) compopt -o dirnames ;;
	*) [[ ${COMPREPLY[0]-} == *= ]] && compopt -o nospace ;;
	esac
	return 0
}
complete -F _sotto sotto
