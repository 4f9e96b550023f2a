// This is /bin/sh of the image `busybox`. The specs expect the error messages of BusyBox, and also that the shell passes on
// variables with unusual names, which only newer versions than Debian's do. So bash runs if there is such a variable.
#include <regex.h>
#include <stddef.h>
#include <unistd.h>

int main(int argument_count, char **arguments, char **variables) {
  const char *shell = "/bin/busybox";
  regex_t usual_name;
  regcomp(&usual_name, "^[A-Za-z_][A-Za-z0-9_]*=", REG_NOSUB);
  for (; *variables != NULL; variables++) {
    if (regexec(&usual_name, *variables, 0, NULL, 0) == REG_NOMATCH) {
      shell = "/bin/bash";
    }
  }
  return execv(shell, arguments);
}
