# Disables the compile cache of Node.js for the programs below a script. npm and Prettier enable that cache, and
# Node.js then runs bytecode from /tmp/node-compile-cache without checking the owner. Any local user can create that
# directory, and these scripts run as root.
export NODE_DISABLE_COMPILE_CACHE=1
