/* See tokens.h.
 *
 * A new node knows only the address of a member. So each node listens on an abstract Unix socket that is named after its
 * address, and sends the path of its data directory there. Such a name belongs to the network namespace, as the address does.
 * It gives no right: the token comes from the control socket, which only root can reach. Any user can bind any free name,
 * so the name ends with a random number. The new node finds it in /proc/net/unix, and checks the owner.
 */
#include "daemon/tokens.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <netdb.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>
#include "base/identity.h"
#include "base/json.h"
#include "base/text.h"
#include "base/values.h"
#include "mount/mount.h"
#include "scope.h"

#define PAUSE_MS 20
#define MEMBERS_PATIENCE_MS 5000
#define OFFER_PATIENCE_MS 500 /* a node makes its offer right after it has opened its port */
#define ANSWER_MAX 4096

/* ---- answering ---- */

static const char *refusal(int rv)
{
	if (rv == -ENOKEY)
		return "this cluster has no secret, and so no tokens: mount a new node with --join, "
		       "and with --insecure or --tls as the members have";
	if (rv == -EAGAIN)
		return "this node has not heard of the other members yet: repeat the command";
	return "OpenSSL cannot derive a key: check the providers in this machine's openssl.cnf";
}

json_t *fsd_tokens_answer(struct fsd *fs, const json_t *request)
{
	const uint64_t minutes = fsd_number_at(request, "minutes");
	const uint64_t expires = (uint64_t)time(NULL) + minutes * 60;
	const uint64_t until_ms = rlog_clock_ms() + MEMBERS_PATIENCE_MS;
	struct rlog_token token;
	char text[RLOG_TOKEN_TEXT];
	int rv;

	if (!minutes || minutes > UINT32_MAX || expires > UINT32_MAX)
		return json_pack("{s:s}", "error", "not a request");
	/* It would not hear of `member close` any more. */
	if (fs->removed)
		return json_pack("{s:s}", "error",
				 "this node was removed from the cluster: ask a member");
	while ((rv = rlog_token_make(wrep_log(fs->wrep), (uint32_t)expires, &token)) == -EAGAIN &&
	       rlog_clock_ms() < until_ms)
		usleep(PAUSE_MS * 1000);
	if (rv)
		return json_pack("{s:s}", "error", refusal(rv));
	rlog_token_print(&token, text);
	return json_pack("{s:o}", "token", fsd_bytes_json(text));
}

/* ---- the offer ---- */

/* Returns the start of the abstract name for the TCP address `tcp`, or for `host` with its port. */
static struct sockaddr_un name_of(const struct sockaddr *tcp, socklen_t len, const char *host)
{
	struct sockaddr_un name = {.sun_family = AF_UNIX};
	char number[INET6_ADDRSTRLEN + 16] = "", port[8] = "";

	(void)getnameinfo(tcp, len, number, sizeof(number), port, sizeof(port),
			  NI_NUMERICHOST | NI_NUMERICSERV);
	(void)snprintf(name.sun_path + 1, sizeof(name.sun_path) - 1, "dqlitefs/%s/%s/",
		       host ? host : number, port);
	return name;
}

static socklen_t length_of(const struct sockaddr_un *name)
{
	return (socklen_t)(offsetof(struct sockaddr_un, sun_path) + 1 + strlen(name->sun_path + 1));
}

static struct {
	int fd;
	char data[PATH_MAX];
} offer;

static void *serve_offer(void *)
{
	pthread_setname_np(pthread_self(), "tokens");
	for (;;) {
		AUTO_CLOSE const int fd = accept4(offer.fd, NULL, NULL, SOCK_CLOEXEC);

		if (fd >= 0)
			send(fd, offer.data, strlen(offer.data), MSG_DONTWAIT | MSG_NOSIGNAL);
		else
			usleep(PAUSE_MS * 1000);
	}
	return NULL;
}

void fsd_tokens_offer(int listen_fd, const char *data)
{
	struct sockaddr_storage tcp = {};
	struct sockaddr_un name;
	socklen_t len = sizeof(tcp);
	pthread_t thread = {};
	int error;

	(void)snprintf(offer.data, sizeof(offer.data), "%s", data);
	error = getsockname(listen_fd, (struct sockaddr *)&tcp, &len);
	name = name_of((struct sockaddr *)&tcp, len, NULL);
	fsd_text_append(name.sun_path + 1, sizeof(name.sun_path) - 1, "%016" PRIx64,
			fsd_identity_random64());
	if (error || (offer.fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0)) < 0 ||
	    bind(offer.fd, (struct sockaddr *)&name, length_of(&name)) ||
	    listen(offer.fd, SOMAXCONN))
		error = errno;
	else
		error = pthread_create(&thread, NULL, serve_offer, NULL);
	if (error)
		fsd_log('W', "a new node of this machine will need --token to join error=\"%s\"",
			strerror(error));
	else
		pthread_detach(thread);
}

/* ---- asking ---- */

/* Connects to a Unix socket of root or of this user. Returns the descriptor, or -errno. */
static int dial(int type, const struct sockaddr_un *name, socklen_t len, unsigned timeout_ms)
{
	const struct timeval patience = {.tv_sec = timeout_ms / 1000,
					 .tv_usec = timeout_ms % 1000 * 1000L};
	AUTO_CLOSE int fd = socket(AF_UNIX, type | SOCK_CLOEXEC, 0);
	struct ucred peer;
	socklen_t size = sizeof(peer);

	if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof(patience)) ||
	    setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &patience, sizeof(patience)) ||
	    connect(fd, (const struct sockaddr *)name, len) ||
	    getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &size))
		return -errno;
	return peer.uid == 0 || peer.uid == geteuid() ? TAKE_FD(fd) : -EPERM;
}

/* Returns a connection to an offer whose name begins like `start`, or -errno. Another user's socket cannot make it wait. */
static int dial_listed(struct sockaddr_un start, unsigned timeout_ms)
{
	FILE *sockets = fopen("/proc/self/net/unix", "re");
	struct sockaddr_un name = {.sun_family = AF_UNIX};
	char line[256];
	int fd = -ENOENT;

	if (!sockets)
		return -errno;
	while (fd < 0 && fgets(line, sizeof(line), sockets))
		if (sscanf(line, "%*[^@]@%106s", name.sun_path + 1) == 1 &&
		    !memcmp(&name, &start, length_of(&start)))
			fd = dial(SOCK_SEQPACKET | SOCK_NONBLOCK, &name, length_of(&name),
				  timeout_ms);
	(void)fclose(sockets);
	if (fd >= 0)
		fcntl(fd, F_SETFL, 0);
	return fd;
}

/* Returns a connection to the offer of the node at `address`, or -ENOENT. That node may listen on all interfaces. */
static int dial_offer(const struct addrinfo *address, unsigned timeout_ms)
{
	static const char *const hosts[] = {NULL, "0.0.0.0", "::"};

	for (unsigned waited_ms = 0; waited_ms <= OFFER_PATIENCE_MS; waited_ms += PAUSE_MS) {
		for (size_t i = 0; i < sizeof(hosts) / sizeof(*hosts); i++) {
			const int fd = dial_listed(name_of(address->ai_addr, address->ai_addrlen,
							   hosts[i]),
						   timeout_ms);

			if (fd >= 0)
				return fd;
		}
		usleep(PAUSE_MS * 1000);
	}
	return -ENOENT;
}

/* Reads the path of the data directory of the node at `address`, and the ID of its process. That is 0 in another container. */
static bool find_data(const char *address, unsigned timeout_ms, char data[PATH_MAX], pid_t *pid)
{
	char host[FSD_ADDRESS_SIZE], port[FSD_ADDRESS_SIZE];
	struct ucred peer;
	struct addrinfo *found;
	AUTO_CLOSE int fd = -1;

	if (!fsd_addr_is_own(address) || fsd_addr_split(address, host, port) ||
	    getaddrinfo(host, port, &(struct addrinfo){.ai_socktype = SOCK_STREAM}, &found))
		return false;
	fd = dial_offer(found, timeout_ms);
	freeaddrinfo(found);
	memset(data, 0, PATH_MAX);
	if (fd < 0 || getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &peer, &(socklen_t){sizeof(peer)}))
		return false;
	*pid = peer.pid;
	return recv(fd, data, PATH_MAX - 1, 0) > 1;
}

/* Opens the root directory of a process, which may have a mount namespace of its own. Returns a descriptor, or -1. */
static int open_root(pid_t pid)
{
	char path[32];

	(void)snprintf(path, sizeof(path), "/proc/%d/root", pid);
	return open(path, O_PATH | O_DIRECTORY | O_CLOEXEC);
}

/* Sends the request to the control socket in `data`. Returns 0 and the answer, which the caller frees, or -errno. */
static int ask_control(int root_fd, const char *data, const char *request, unsigned timeout_ms,
		       char **answer)
{
	struct sockaddr_un name = {.sun_family = AF_UNIX};
	AUTO_CLOSE const int data_fd =
		openat(root_fd, root_fd < 0 ? data : data + 1, O_PATH | O_DIRECTORY | O_CLOEXEC);
	AUTO_CLOSE int fd = -1;

	if (data_fd < 0)
		return -errno;
	(void)snprintf(name.sun_path, sizeof(name.sun_path),
		       "/proc/self/fd/%d/" FSD_STATE_DIR "/" FSD_CONTROL_SOCKET, data_fd);
	fd = dial(SOCK_STREAM, &name, sizeof(name), timeout_ms);
	if (fd < 0)
		return fd;
	if (send(fd, request, strlen(request), MSG_NOSIGNAL) < 0)
		return -errno;
	return fsd_text_read(fd, ANSWER_MAX, answer);
}

int fsd_tokens_request(const char *address, const char *request, unsigned timeout_ms,
		       json_t **answer)
{
	const uint64_t until_ms = rlog_clock_ms() + timeout_ms;
	AUTO_FREE char *text = NULL;
	char data[PATH_MAX];
	int rv = -ENOENT;

	for (pid_t pid; find_data(address, timeout_ms, data, &pid); usleep(PAUSE_MS * 1000)) {
		AUTO_CLOSE const int root_fd = open_root(pid);

		rv = ask_control(root_fd, data, request, timeout_ms, &text);
		/* A node that is starting has no control socket yet. */
		if ((rv != -ENOENT && rv != -ECONNREFUSED) || root_fd < 0 ||
		    rlog_clock_ms() >= until_ms)
			break;
	}
	*answer = rv ? NULL : json_loads(text, 0, NULL);
	return rv;
}

int fsd_tokens_ask(const char *address, unsigned timeout_ms, struct rlog_token *out,
		   char errmsg[FSD_ERRMSG_SIZE])
{
	json_auto_t *answer = NULL;
	const int rv = fsd_tokens_request(address, "{\"command\": \"token\", \"minutes\": 10}\n",
					  timeout_ms, &answer);

	if (rv == -ENOENT || rv == -EACCES)
		return -ENOENT;
	if (rlog_token_parse(fsd_text_at(answer, "token"), out))
		return 0;
	return fsd_fail(errmsg, -EACCES, "the node at %s gives no token: %s", address,
			answer ? fsd_text_at(answer, "error")
			       : "it does not answer; repeat the command when it runs");
}
