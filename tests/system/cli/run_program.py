"""A server for the tests of `rollcall run`: run_program.py PORT EVENTS [OPTION...].

It appends its process ID and each signal to the file EVENTS, and exits with 0 on SIGTERM or SIGINT.
The option "late" delays listening until SIGUSR1, and "shared" sets SO_REUSEPORT. The variable BIND
sets its address.

The option "stop=SIGNAME" makes a signal graceful: the server closes its port, and exits on SIGALRM.
The option "name=NAME" sets the process name. The option "upgrade" forks a successor on SIGUSR2.
With "open", the port stays open after the graceful signal. With "once", a second one is fatal.
With "session", the server starts its own session, as PHP-FPM does.
"""

import os
import signal
import socket
import sys
import time

port, events, *options = sys.argv[1:]
is_graceful = any(option.startswith("stop=") for option in options)


def record(text):
    with open(events, "a") as file:
        file.write(f"{text}\n")


def on_signal(number, _):
    record(signal.Signals(number).name)
    if f"stop={signal.Signals(number).name}" in options:
        if "once" in options:
            signal.signal(number, signal.SIG_DFL)
        if "open" not in options:
            listener.close()
        while True:
            time.sleep(0.02)  # pause() could miss a signal
    if number in (signal.SIGTERM, signal.SIGINT) or (number == signal.SIGALRM and is_graceful):
        os._exit(0)
    if number == signal.SIGUSR2 and "upgrade" in options and (successor := os.fork()):
        record(successor)


names = ("TERM", "INT", "HUP", "QUIT", "USR1", "USR2", "WINCH", "ALRM", "RTMIN", "TTIN", "TTOU")
for name in names:
    signal.signal(signal.Signals[f"SIG{name}"], on_signal)
for option in options:
    if option.startswith("name="):
        with open("/proc/self/comm", "w") as comm:
            comm.write(option.removeprefix("name="))
if "session" in options:
    os.setsid()
if "late" in options:
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
record(os.getpid())
if "late" in options:
    signal.sigwait([signal.SIGUSR1])
listener = socket.create_server(
    (os.environ.get("BIND", ""), int(port)), reuse_port="shared" in options
)
while True:
    with listener.accept()[0] as connection:
        try:
            if request := connection.recv(4096):
                status = b"200 OK" if request.startswith(b"GET /health ") else b"404 Not Found"
                connection.sendall(b"HTTP/1.0 " + status + b"\r\n\r\n")
        except OSError:
            continue
