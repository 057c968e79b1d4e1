"""HAProxy or nginx before three servers, set up as docs/guides/load-balancers.md says."""
from __future__ import annotations

import os
import re
import shutil
import socket
import subprocess
from pathlib import Path
from typing import Self

from cluster import until
from trio import Trio

PAGE = Path(__file__).resolve().parents[2] / 'docs' / 'guides' / 'load-balancers.md'
NGINX = """daemon off; {user} worker_processes 1; pid {dir}/pid; error_log {dir}/error.log;
events {{}}
http {{
access_log off; client_body_temp_path {dir}/body; proxy_temp_path {dir}/proxy; fastcgi_temp_path {dir}/fastcgi;
uwsgi_temp_path {dir}/uwsgi; scgi_temp_path {dir}/scgi;
{text}}}
"""
BALANCERS = ('haproxy', 'nginx')


class Balancer:
    """A context manager: it answers when it is entered."""

    def __init__(self, name: str, trio: Trio) -> None:
        self.name, self.trio, self.ip = name, trio, trio.net + '.50'
        self.dir = os.path.join(trio.dir, name)

    def config(self) -> str:
        """The page's, with the addresses of this run."""
        found = re.findall(rf'^```{self.name}\n(.*?)^```$', PAGE.read_text(encoding='utf-8'), re.MULTILINE | re.DOTALL)
        assert len(found) == 1, f'{PAGE} has {len(found)} configurations for {self.name}'
        places = {f'10.0.0.{n + 1}:8500': f'{s.ip}:{self.trio.http_port}' for n, s in enumerate(self.trio.servers)}
        places['10.0.0.10:8500'] = f'{self.ip}:{self.trio.http_port}'
        assert all(p in found[0] for p in places), found[0]
        text = re.sub(r'10\.0\.0\.\d+:8500', lambda m: places[m[0]], found[0])
        user = 'user root;' if os.geteuid() == 0 else ''  # else its worker may not enter the folder
        return text if self.name == 'haproxy' else NGINX.format(dir=self.dir, text=text, user=user)

    def __enter__(self) -> Self:
        os.mkdir(self.dir)
        file = os.path.join(self.dir, 'config')
        Path(file).write_text(self.config(), encoding='utf-8')
        flags = {'haproxy': ['-db', '-f'], 'nginx': ['-c']}[self.name]
        program = shutil.which(self.name)
        assert program is not None
        with open(os.path.join(self.dir, 'log'), 'wb') as log:
            self.proc = subprocess.Popen([program, *flags, file], stdout=log, stderr=log)
        until(f'{self.name} answers', self.answers)
        return self

    def answers(self) -> bool:
        with socket.create_connection((self.ip, self.trio.http_port), 5):
            return True

    def __exit__(self, *_: object) -> None:
        self.proc.terminate()
        self.proc.wait(20)
