#!/usr/bin/env bash
# Runs Node for Windows under Wine, on Debian 12. Wine cannot show how LMDB's files grow, NTFS after a power loss,
# virus scanners that hold files open, timers of 15.6 ms, or `npm ci` itself.
#   wine.sh install              installs Node and a Wine prefix into .ci/wine
#   wine.sh packages CLONE       runs `npm ci` for Windows in a clone
#   wine.sh node|npm LOG ARG...  runs the program, and appends its output to LOG: under Wine it cannot write to a pipe
#   wine.sh stop                 ends all processes of the prefix
set -euo pipefail
here=$(dirname "$(realpath "$0")")
home=$(realpath -m "$here/../../../.ci/wine")
export WINEPREFIX=$home/prefix WINEDEBUG=-all WINEPATH=Z:$home/node
# A crash must end the process, not wait in a debugger.
export WINEDLLOVERRIDES=winedbg.exe=d

case ${1-} in
  install)
    micromamba create -y -q -p "$home/node" -c conda-forge --platform win-64 nodejs=22.22.2
    wine winecfg -v win10
    # esbuild and tsc are Go programs, which take random bytes from a library that Wine 8 lacks.
    cd "$home"
    printf 'EXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >random.def
    x86_64-w64-mingw32-as -o empty.o /dev/null
    x86_64-w64-mingw32-ld --shared -e 0 empty.o random.def -o prefix/drive_c/windows/system32/bcryptprimitives.dll
    touch installed
    ;;
  packages)
    cd "$2"
    npm ci --os=win32 --cpu=x64 --ignore-scripts --no-audit --no-fund --silent
    # Wine refuses to commit the pages of a mapped file. preload.cjs makes that call needless, so it is replaced.
    LC_ALL=C sed -i 's/VirtualAlloc\x00/GetTickCount\x00/' node_modules/@lmdb/lmdb-win32-x64/*.node
    ;;
  node)
    NODE_OPTIONS="--require Z:$here/preload.cjs" exec /usr/lib/wine/wine64 "$home/node/node.exe" "${@:3}" >>"$2" 2>&1
    ;;
  npm) exec "$0" node "$2" "Z:$home/node/node_modules/npm/bin/npm-cli.js" --no-update-notifier "${@:3}" ;;
  stop) /usr/lib/wine/wineserver64 --kill 2>/dev/null || true ;;
  *)
    echo "invalid argument: must be install, packages, node, npm or stop, got ${1-}" >&2
    exit 2
    ;;
esac
