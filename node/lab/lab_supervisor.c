/* The process between the lab and a user's command. It records the command's output and passes signals on. As a
 * subreaper it inherits every descendant, including daemons, and kills them when the command or the lab has ended. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "node/lab/lab.h"

#define LOG_BYTES_MAX (16u << 20) /* so that a command that prints in a loop cannot fill the disk */
#define LAST_READS_MAX 64         /* they empty a pipe of the largest size, 1 MiB */
#define SIGNAL_STATUS 128         /* plus the signal's number, as in a shell */
/* On SIGTERM the shell waits for its command and returns that status, instead of dying first. */
#define SHELL_PREFIX "trap 'exit $?' TERM; "

static void record(tf_lab_program *program, tf_slice bytes)
{
    size_t room = sizeof(program->output) - bytes.len;
    size_t kept = program->output_len < room ? program->output_len : room;
    if (program->output_bytes < LOG_BYTES_MAX) {
        (void)fwrite(bytes.data, 1, bytes.len, stderr);
    }
    memmove(program->output, program->output + program->output_len - kept, kept);
    memcpy(program->output + kept, bytes.data, bytes.len);
    program->output_len = kept + bytes.len;
    program->output_bytes += bytes.len;
}

static bool read_output(tf_lab_program *program, int fd)
{
    uint8_t bytes[TF_LAB_OUTPUT_MAX];
    ssize_t len = read(fd, bytes, sizeof(bytes));
    if (len > 0) {
        record(program, tf_slice_of(bytes, (size_t)len));
    }
    return len > 0;
}

/* False: there was none that may be killed. The children of the killed ones become ours. */
static bool kill_children(void)
{
    bool found = false;
    DIR *processes = opendir("/proc");
    if (processes == NULL) {
        return false;
    }
    for (const struct dirent *entry = readdir(processes); entry != NULL; entry = readdir(processes)) {
        pid_t pid = (pid_t)strtol(entry->d_name, NULL, 10);
        pid_t ended = pid > 0 ? waitpid(pid, NULL, WNOHANG) : -1; /* fails unless it is our child */
        if (ended == 0 && kill(pid, SIGKILL) == 0) {
            ended = waitpid(pid, NULL, 0);
        }
        found = found || ended > 0;
    }
    (void)closedir(processes);
    return found;
}

static void run_shell(const char *command, int output)
{
    char script[sizeof(SHELL_PREFIX) + TF_SCENARIO_LINE_MAX];
    sigset_t none;
    (void)snprintf(script, sizeof(script), SHELL_PREFIX "%s", command);
    (void)setpgid(0, 0);
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    if (dup2(output, STDOUT_FILENO) >= 0 && dup2(output, STDERR_FILENO) >= 0) {
        (void)execl("/bin/sh", "sh", "-c", script, (char *)NULL);
    }
    perror("/bin/sh");
    _exit(TF_LAB_CHILD_FAILED);
}

/* Reaps orphans too. Returns the shell's status, or -1 while it runs. */
static int reap(pid_t shell, int signals)
{
    struct signalfd_siginfo info;
    int status = 0;
    if (read(signals, &info, sizeof(info)) < 0) {
        return -1;
    }
    for (pid_t pid = waitpid(-1, &status, WNOHANG); pid > 0; pid = waitpid(-1, &status, WNOHANG)) {
        if (pid == shell) {
            return WIFEXITED(status) ? WEXITSTATUS(status) : SIGNAL_STATUS + WTERMSIG(status);
        }
    }
    return -1;
}

static int await_shell(tf_lab_program *program, pid_t shell, int control, int output, int signals)
{
    int status = -1;
    while (status < 0) {
        struct pollfd fds[] = {{control, POLLIN, 0}, {output, POLLIN, 0}, {signals, POLLIN, 0}};
        (void)poll(fds, sizeof(fds) / sizeof(fds[0]), -1);
        (void)read_output(program, output);
        status = reap(shell, signals);
        if (status >= 0 || fds[0].revents == 0) {
            continue;
        }
        uint8_t number = 0;
        if (read(control, &number, 1) != 1 || number == SIGKILL) {
            number = SIGKILL;
            status = SIGNAL_STATUS + SIGKILL;
        }
        (void)kill(-shell, number);
    }
    return status;
}

int tf_lab_supervise(const char *command, tf_lab_program *program, int control)
{
    int output[2];
    sigset_t all;
    (void)sigfillset(&all);
    (void)sigprocmask(SIG_SETMASK, &all, NULL);
    (void)prctl(PR_SET_PDEATHSIG, 0); /* it must outlive the lab to clean up */
    int signals = signalfd(-1, &all, SFD_CLOEXEC | SFD_NONBLOCK);
    bool is_ready = signals >= 0 && prctl(PR_SET_CHILD_SUBREAPER, 1) == 0 && pipe2(output, O_CLOEXEC) == 0 &&
                    fcntl(output[0], F_SETFL, O_NONBLOCK) == 0;
    pid_t shell = is_ready ? fork() : -1;
    if (shell < 0) {
        char why[TF_WHY_MAX];
        (void)tf_why_failed(TF_ERR_IO, "twofold-lab: cannot start the command", why);
        record(program, tf_slice_str(why));
        return TF_LAB_CHILD_FAILED;
    }
    if (shell == 0) {
        run_shell(command, output[1]);
    }
    (void)setpgid(shell, shell);
    int status = await_shell(program, shell, control, output[0], signals);
    while (kill_children()) {
    }
    for (int i = 0; i < LAST_READS_MAX && read_output(program, output[0]); i++) {
    }
    return status;
}
