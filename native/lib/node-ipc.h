/* Passes sockets to the agent (krgd), which can receive descriptors only on a Node.js IPC channel. */
#pragma once

/*
 * Sends a copy of the socket `fd` together with `json`, the message that the agent's handler receives. Send
 * the next socket only after the agent has acknowledged this socket with a line of text. Exits if the agent
 * has exited.
 */
void send_socket_to_agent(int channel, const char *json, int fd);
