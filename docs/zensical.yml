# The configuration of the manual's site. build_site.py adds the pages and the navigation.
site_name: Soma
use_directory_urls: false # so that the pages also open from a folder
extra_css: [site.css]
theme:
  font: false # the default fonts come from another host
  features: [content.code.copy, navigation.footer, navigation.prune, navigation.tabs]
  palette:
    - media: "(prefers-color-scheme: light)"
      scheme: default
      toggle: { icon: lucide/sun, name: Switch to dark mode }
    - media: "(prefers-color-scheme: dark)"
      scheme: slate
      toggle: { icon: lucide/moon, name: Switch to light mode }
# Only the syntax that GitHub and `soma explain` understand too.
markdown_extensions:
  - tables
  - sane_lists
  - pymdownx.highlight
  - pymdownx.superfences
  - toc:
      permalink: true
      slugify: { kwds: { case: lower } } # GitHub's anchors
