# Whether docker-compose.yml may pull Ottla's image.
services:
  # No registry has our ottla:latest, so an image of that name there is somebody else's.
  default:
    pull_policy: never
  # The user has chosen an image with OTTLA_IMAGE.
  default-replaced:
    pull_policy: missing
