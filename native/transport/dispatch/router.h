/* The part of krg-dispatch that reads from the network, and therefore runs without privileges. */
#pragma once

/*
 * Accepts connections on `listener` forever, and passes each connection to its endpoint. The working
 * directory must be the directory of endpoint sockets.
 */
_Noreturn void route_connections(int listener);
