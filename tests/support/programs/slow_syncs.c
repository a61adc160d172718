/* A library for LD_PRELOAD. While a node's folder has the file `slow`, each sync in its folder
   `log` takes longer: 1 ms for each byte of that file. */
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int delayed(long call, int descriptor) {
    char link[40], path[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", descriptor);
    bool has_path = readlink(link, path, sizeof path - 8) > 0;
    char *log = has_path ? strstr(strcat(path, "/"), "/log/") : nullptr;
    if (log) {
        strcpy(log, "/slow");
        struct stat file;
        if (stat(path, &file) == 0 && file.st_size) usleep(1000 * file.st_size);
    }
    return syscall(call, descriptor);
}

int fsync(int descriptor) { return delayed(SYS_fsync, descriptor); }
int fdatasync(int descriptor) { return delayed(SYS_fdatasync, descriptor); }
int syncfs(int descriptor) { return delayed(SYS_syncfs, descriptor); }
