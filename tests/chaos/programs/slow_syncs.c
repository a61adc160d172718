/* A library for LD_PRELOAD. While a node's folder has the file `slow`, each sync below its folder
   `log` takes 0.1 s longer. Writes stay fast, unlike with `Cluster.slow_disk`. */
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int descriptor) {
    char link[40], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    char *log = readlink(link, path, sizeof path - 8) > 0 ? strstr(path, "/log/") : NULL;
    if (log) {
        strcpy(log, "/slow");
        if (access(path, F_OK) == 0) usleep(100000);
    }
    return syscall(call, descriptor);
}

int fsync(int descriptor) { return delayed(SYS_fsync, descriptor); }
int fdatasync(int descriptor) { return delayed(SYS_fdatasync, descriptor); }
