/* Programs away that ask whether somebody is there (ping). */
#pragma once
#include "netproxy/flows.h"

/* Asks with the rights of the user, as far as his home lets him (ping_group_range), and passes on the answer.
 */
void send_echo(struct reader *reader, int epoll_fd);
