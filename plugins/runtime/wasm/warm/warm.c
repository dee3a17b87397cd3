// The runtime warms up with this module, which copies stdin to stdout. Build it with
//
//	clang --target=wasm32 -O2 -nostdlib -Wl,--strip-all -o warm.wasm warm.c

struct io { char *at; unsigned long size; };

__attribute__((import_module("wasi_snapshot_preview1"), import_name("fd_read")))
int fd_read(int fd, struct io *to, int n, unsigned long *read);

__attribute__((import_module("wasi_snapshot_preview1"), import_name("fd_write")))
int fd_write(int fd, const struct io *from, int n, unsigned long *written);

static char buffer[4096];

void _start(void) {
	struct io part = {buffer, sizeof buffer};
	for (;;) {
		unsigned long n = 0;
		part.size = sizeof buffer;
		if (fd_read(0, &part, 1, &n) || n == 0) return;
		part.size = n;
		if (fd_write(1, &part, 1, &n)) __builtin_trap();
	}
}
