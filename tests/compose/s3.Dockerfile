# Stands in for SeaweedFS's image where no registry is reached: conda-forge's build, with the entry
# point and the tools that docker-compose.yml relies on.
FROM python:3.15-slim
RUN apt-get update -qq \
 && apt-get install -qq -y --no-install-recommends wget >/dev/null \
 && rm -rf /var/lib/apt/lists/*
COPY weed /usr/bin/weed
WORKDIR /data
VOLUME /data
ENTRYPOINT ["sh", "-c", "exec weed \"$@\" -dir=/data -volume.max=100 -master.volumeSizeLimitMB=1024", "weed"]
