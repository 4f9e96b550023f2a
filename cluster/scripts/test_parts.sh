# Reads cluster/tests/parts.txt, whose head describes its format.
# shellcheck shell=bash

parts_file=$KEELSON_ROOT/cluster/tests/parts.txt

# Prints the name of each part.
part_names() {
  sed -n 's/^\[\([^]]*\)\].*/\1/p' "$parts_file"
}

# Prints each part with its description.
describe_parts() {
  awk -F '[][]' '/^\[/ { printf "%-21s%s\n", $2, $3 }' "$parts_file"
}

# Prints the names of the tests in a part.
tests_of_part() {
  awk -v header="[$1]" '/^\[/ { is_inside = $1 == header } is_inside && sub(/^(long|full) /, "")' "$parts_file"
}

# Prints the names of the tests in all parts.
listed_tests() {
  sed -n 's/^\(long\|full\) //p' "$parts_file"
}

# Prints the names of the tests that the default part leaves out.
long_tests() {
  sed -n 's/^long //p' "$parts_file"
}
