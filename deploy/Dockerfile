# One node of Ottla, of any role; its settings are variables (node.id is OTTLA_NODE_ID).
# Without such variables, it reads those of Kafka's images: see docs/deploy/containers.md.
#   docker build -f deploy/Dockerfile -t ottla .
# Behind a package index of one's own: --build-arg PIP_INDEX_URL=…; empty means pip's default.
ARG PYTHON_IMAGE=python:3.15-slim

FROM ${PYTHON_IMAGE} AS build
ARG PIP_INDEX_URL=
ARG PIP_EXTRA_INDEX_URL=
ARG PIP_TRUSTED_HOST=
ENV PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PIP_ROOT_USER_ACTION=ignore
# The bytecode has line numbers but no columns, which only underline a traceback.
ENV PYTHONNODEBUGRANGES=1
WORKDIR /source
RUN python -m venv --without-pip /opt/ottla
# The libraries are a layer of their own: a change of Ottla's code does not fetch them again.
COPY constraints.txt pyproject.toml ./
COPY clients/pyproject.toml clients/
COPY deploy/strip_libraries.py /
# No code imports the removed parts. Only a traceback needs a lexer of Pygments, the one for Python.
# The last two lines remove adapters for libraries that the image does not have.
RUN python -c "import tomllib; \
files = [open(name, 'rb') for name in ('pyproject.toml', 'clients/pyproject.toml')]; \
root, clients = map(tomllib.load, files); server, client = root['project'], clients['project']; \
needs = server['dependencies'] + client['dependencies'] + client['optional-dependencies']['schemas']; \
needs += root['dependency-groups']['image']; \
print(*[need for need in needs if not need.startswith('ottla')], sep='\n')" > /libraries.txt \
 && python -m pip --python /opt/ottla/bin/python install -q -c constraints.txt -r /libraries.txt \
 && python /strip_libraries.py /opt/ottla \
 && python -m pip --python /opt/ottla/bin/python uninstall -q -y setuptools \
 && cd /opt/ottla/lib/python*/site-packages && rm -rf */test */tests kazoo/testing \
 && rm -r authlib/integrations authlib/jose authlib/oauth1 grpc/beta grpc/framework pydantic/v1 \
      cffi pycparser google/api google/cloud google/logging google/longrunning google/rpc \
      google/gapic idna opentelemetry/proto/collector pydantic/experimental pygments/formatters \
 && (cd authlib/oauth2 && rm -r drafts rfc7591 rfc7592 rfc7662 rfc8628 rfc9068 rfc9728) \
 && (cd authlib/oidc && rm -r backchannel discovery prompt_create registration rpinitiated) \
 && find pygments/lexers -type f ! -name __init__.py ! -name _mapping.py ! -name python.py -delete \
 && rm -r obstore/auth uvicorn/protocols/websockets \
 && find anyio lmdb pydantic starlette -regex '.*/\(_trio\|cffi\|mypy\|testclient\)\..*' -delete
# Zig's C compiler comes from the package index too, so the build needs no other source.
RUN python -m pip install -q -c constraints.txt --no-compile --target /compiler ziglang
COPY . .
# Type stubs, sources of extensions, READMEs, the generator of the protocol's code and the bytecode
# of unused modules only take space. Applications and their tests do not run in a node's container.
# batches.pxd stays, because the name of the compiled loops contains its hash.
# No node imports rich and its libraries. Commands do so for tables and to show a wrong use.
# Only a broker that finds its peers through ZooKeeper imports kazoo.
RUN OTTLA_COMPILE=required CC="/compiler/ziglang/zig cc -mcpu=baseline" \
    python -m pip --python /opt/ottla/bin/python install -q --no-deps ./clients . \
 && cd /opt/ottla/lib/python*/site-packages \
 && find . -type f -regex '.*\.\(pyi\|pyx\|pxd\|pxi\|c\|cpp\|hpp\|h\)' ! -name batches.pxd -delete \
 && find ottla ottla_server -name '*.md' -delete \
 && rm -r ottla/protocol/generator.py ottla/protocol/generation ottla/protocol/schemas \
 && find ottla/app ottla/pytest_plugin ottla/testing kazoo rich pygments markdown_it \
      -name '*.pyc' -delete \
 && /opt/ottla/bin/ottla-server --version | grep -x 'record loops: compiled'

FROM ${PYTHON_IMAGE}
LABEL org.opencontainers.image.title="Ottla" \
      org.opencontainers.image.description="Replicated event-streaming brokers that speak Apache Kafka's wire protocol" \
      org.opencontainers.image.licenses="Apache-2.0"
# A numeric user: Kubernetes can check that it is not root.
RUN groupadd --gid 10001 ottla \
 && useradd --uid 10001 --gid 10001 --no-create-home --home-dir /var/lib/ottla --shell /usr/sbin/nologin ottla \
 && install -d -o ottla -g ottla -m 0700 /var/lib/ottla
COPY --from=build /opt/ottla /opt/ottla
COPY deploy/image /opt/ottla/image
RUN chmod -R 755 /opt/ottla/image && /opt/ottla/image/install.sh
ENV PATH=/opt/ottla/bin:$PATH \
    PYTHONUNBUFFERED=1 \
    KAFKA_HOME=/opt/kafka \
    OTTLA_LOG_DIRS=/var/lib/ottla/log \
    OTTLA_METADATA_LOG_DIR=/var/lib/ottla/metadata
USER 10001:10001
WORKDIR /var/lib/ottla
VOLUME /var/lib/ottla
# Clients; then gRPC between nodes and of the controller quorum.
EXPOSE 9092 19092 29092
# SIGTERM drains: leaders move, the log is flushed, the stop is marked as clean.
STOPSIGNAL SIGTERM
ENTRYPOINT ["/opt/ottla/image/entrypoint"]
