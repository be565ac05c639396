#!/usr/bin/env bash
# Expected: When threads each write a whole line to a Ruby IO and flush it, every line arrives once.
# Actual: With Ruby 3.1, a few lines in a million arrive twice, or never. With `sync = true`, all arrive once.
# Versions: Ruby 3.1.2, which Debian 12 has. Ruby 3.4.7 is not affected. It needs two cores.
# Impact: A test that counts the jobs of Sidekiq's threads from their output blames the queue for a job that ran twice.
# Workaround: Set `$stdout.sync = true`.
# Needs: micromamba
set -euo pipefail
type micromamba >/dev/null
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT
export MAMBA_ROOT_PREFIX=$PWD/mamba
for version in 3.1.2 3.4.7; do
  micromamba create --yes --quiet --prefix "./$version" --channel conda-forge "ruby=$version" >install.log
done
cat >jobs.rb <<'RUBY'
$stdout.sync = ARGV[0] == 'sync'
workers = Array.new(5) do |worker|
  Thread.new do
    400_000.times do |job|
      $stdout.write("done #{worker}.#{job}\n")
      $stdout.flush
    end
  end
end
workers.each(&:join)
RUBY
# Prints what arrives through a pipe, and succeeds if each line arrives once.
is_exact() {
  "./$1/bin/ruby" jobs.rb "$2" | cat >lines
  local repeated missing
  repeated=$(sort lines | uniq -d | wc -l)
  missing=$((2000000 - $(sort -u lines | wc -l)))
  echo "$("./$1/bin/ruby" -e 'print RUBY_VERSION'), $2: of 2,000,000 lines, $repeated repeated and $missing missing"
  [ "$repeated $missing" = '0 0' ]
}
is_exact 3.1.2 sync
is_exact 3.4.7 buffered
for _ in 1 2 3; do is_exact 3.1.2 buffered || exit 0; done
exit 1
