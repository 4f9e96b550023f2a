# Announces the phases of a script, and records how long each takes.
# If KEELSON_PHASE_LOG names a file, the times go there, so that a script and those that it calls print one table.
# shellcheck shell=bash

current_phase=
phase_started_at=0
finished_phases=

# Prints a number of seconds as MINUTES:SECONDS.
format_duration() {
  printf '%d:%02d' $(($1 / 60)) $(($1 % 60))
}

# Ends the current phase, if there is one.
end_phase() {
  [ -n "$current_phase" ] || return 0
  local line
  printf -v line '%7s  %s\n' "$(format_duration $((SECONDS - phase_started_at)))" "$current_phase"
  if [ -n "${KEELSON_PHASE_LOG:-}" ]; then
    printf %s "$line" >>"$KEELSON_PHASE_LOG"
  else
    finished_phases+=$line
  fi
  current_phase=
}

# Ends the current phase, and starts the next.
# Usage: phase NAME
phase() {
  end_phase
  current_phase=$1
  phase_started_at=$SECONDS
  say "$1"
}

# Prints the time of each phase, and their sum.
print_phase_times() {
  end_phase
  say "the time of each phase, in minutes and seconds"
  [ -z "${KEELSON_PHASE_LOG:-}" ] || finished_phases=$(<"$KEELSON_PHASE_LOG")$'\n'
  printf %s "$finished_phases" |
    awk '{ print; split($1, time, ":"); sum += time[1] * 60 + time[2] } END { printf "%4d:%02d  in all\n", sum / 60, sum % 60 }'
}

# Runs a command, and reports every minute that it is still running.
# Usage: with_heartbeat MESSAGE COMMAND...
with_heartbeat() {
  local started_at=$SECONDS
  local status=0
  local pipe
  # The reader ends when the pipe is closed, also if the script is killed.
  exec {pipe}> >(
    until read -r -t 60 || [ $? = 1 ]; do say "$1 ($(format_duration $((SECONDS - started_at))))"; done
  )
  "${@:2}" {pipe}>&- || status=$?
  exec {pipe}>&-
  return "$status"
}
