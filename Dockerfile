# Builds two images: faunadb (the database and its command-line tool) and fauna-operator.
#
#   docker build --target faunadb -t faunadb .
#   docker build --target fauna-operator -t fauna-operator .
#
# Both run as an unprivileged user and add neither pip nor a compiler to the base image. The
# dependencies are wheels pinned by hash. They are a separate layer, so a code change rebuilds in
# seconds. WORKSHOP_IMAGE is the build image and BASE_IMAGE is the runtime image. They must have
# the same Python at the same path. The runtime image needs no shell.
ARG WORKSHOP_IMAGE=docker.io/library/python:3.15-slim-trixie
ARG BASE_IMAGE=docker.io/library/python:3.15-slim-trixie

FROM ${WORKSHOP_IMAGE} AS workshop
# Settings for a private package index. They are not stored in the final images.
ARG PIP_INDEX_URL=
ARG PIP_CERT=
# Bytecode is validated by hash, because an image may not preserve modification times.
ENV PIP_INDEX_URL=${PIP_INDEX_URL} \
    PIP_CERT=${PIP_CERT} \
    PYC_INVALIDATION_MODE=CHECKED_HASH \
    INSTALL="/opt/build/bin/python run_uv.py install --quiet --no-cache --only-binary :all:"
WORKDIR /work
COPY requirements/uv.txt tools/devcluster/run_uv.py ./
RUN python3 -m venv /opt/build \
 && /opt/build/bin/pip install --quiet --disable-pip-version-check --no-cache-dir --require-hashes --only-binary :all: -r uv.txt \
 && python3 -m venv --without-pip /opt/fauna

FROM workshop AS server-dependencies
COPY requirements/faunadb.txt ./
RUN $INSTALL --python /opt/fauna --compile-bytecode --require-hashes -r faunadb.txt \
 && rm -f /opt/fauna/.lock

FROM workshop AS operator-dependencies
COPY requirements/fauna-operator.txt ./
RUN $INSTALL --python /opt/fauna --compile-bytecode --require-hashes -r fauna-operator.txt \
 && rm -f /opt/fauna/.lock

# The web console is built with the Node.js of build.txt. Only the result reaches the final images.
FROM workshop AS code
ARG NPM_CONFIG_REGISTRY=
COPY requirements/build.txt console/.npmrc console/hatch_build.py console/package.json console/package-lock.json console/
RUN $INSTALL --require-hashes -r console/build.txt \
 && /opt/build/bin/python console/hatch_build.py install
COPY . .
RUN /opt/build/bin/python -m hatchling build --target wheel --directory /wheel \
 && $INSTALL --python /opt/fauna --compile-bytecode --no-deps --target /code /wheel/*.whl \
 && rm -f /code/.lock \
 && mkdir -p /data/faunadb

FROM ${BASE_IMAGE} AS base
ENV PATH=/opt/fauna/bin:/opt/code/bin:/usr/local/bin:/usr/bin:/bin \
    PYTHONPATH=/opt/code \
    PYTHONSAFEPATH=1 \
    PYTHONUNBUFFERED=1 \
    PYTHONDONTWRITEBYTECODE=1
# Docker's Python images have no bytecode for the standard library, so each start would compile it.
RUN ["python3", "-c", "import compileall as c, os; os.path.exists(c.__spec__.cached) or c.compile_dir(os.path.dirname(c.__file__), quiet=2)"]
USER 65532:65532
WORKDIR /

FROM base AS faunadb
COPY --from=server-dependencies /opt/fauna /opt/fauna
COPY --from=code /code /opt/code
# A Docker volume mounted at /var/lib/faunadb inherits the owner of this directory.
COPY --from=code --chown=65532:65532 /data /var/lib
EXPOSE 8443 8444 7500
ENTRYPOINT ["faunadb"]

FROM base AS fauna-operator
COPY --from=operator-dependencies /opt/fauna /opt/fauna
COPY --from=code /code /opt/code
ENTRYPOINT ["fauna-operator"]
