# shellcheck shell=bash
# The commands of docs/guides/local-clusters.md, as an ordinary user.
packages uidmap slirp4netns curl
machines laptop
# shellcheck disable=SC2016
as_user_on laptop <<END
image example.test/app:dev
mv image.tar app.tar
$(sed -n '/^```sh$/,/^```$/{/^```/!p}' "$KEELSON_ROOT/docs/guides/local-clusters.md")
test ! -e .local/share/keelson
END
on laptop <<<'eventually fails pgrep -u laptop-user'
